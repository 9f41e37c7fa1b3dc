//! Watches Dapr resources, pods and the Services of apps, and passes their changes to the resource store.
//!
//! [`informer`] retries failed lists and watches. A kind's CRD counts as not installed only after API discovery has
//! confirmed that.

use std::collections::BTreeMap;
use std::sync::Arc;

use identity::Namespace;
use informer::{Collection, Event, Informer, Key, Object};
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::ApiResource;
use runtime::{BoxError, CancellationToken};
use serde::Deserialize;

use crate::core::api_kind::ApiKind;
use crate::core::distribution::app_configuration::{self, DaprPod};
use crate::core::distribution::index::Stored;
use crate::core::encoding::object::ObjectKey;
use crate::core::reporting::manifest::Manifest;
use crate::core::service;
use crate::dynamic_resource::resource_of;
use crate::metrics::Metrics;
use crate::pod_reader::NOT_ENDED;
use crate::raw_object::RawObject;
use crate::resource_store::ResourceStore;
use crate::uninjected_pods::UninjectedPod;

#[derive(Clone)]
pub struct Watches {
    client: Client,
    namespace: Option<Namespace>,
    store: Arc<ResourceStore>,
    metrics: Metrics,
}

impl Watches {
    /// Prepares the watches of `namespace`, or of the whole cluster if that is `None`.
    pub fn new(client: Client, namespace: Option<Namespace>, store: Arc<ResourceStore>, metrics: Metrics) -> Self {
        Self { client, namespace, store, metrics }
    }

    pub async fn watch_kind(self, kind: ApiKind, stop: CancellationToken) -> Result<(), BoxError> {
        let informer = self.informer(kind.name(), Collection::new(&resource_of(kind)));
        let (store, namespace) = (self.store, self.namespace);
        let reset = |listed: Vec<(Stored, Manifest)>| {
            let keyed = listed.into_iter().map(|(stored, manifest)| ((stored.key.clone(), manifest), stored));
            let (manifests, stored) = keyed.unzip();
            store.manifests.reset(namespace.as_ref(), kind, manifests);
            match &namespace {
                Some(namespace) => store.reset_in(namespace, kind, stored),
                None => store.reset(kind, stored),
            }
            // Schedules the check of resources for their status again: one that ran between the two resets saw the new
            // manifests with the old index.
            store.manifests.all_changed();
        };
        let on_event = |event: Event<(Stored, Manifest)>| match event {
            Event::Apply((stored, manifest)) => {
                let key = stored.key.clone();
                store.apply(kind, stored);
                store.manifests.apply(kind, key, manifest);
            }
            Event::Delete(key) => {
                if let Some(key) = object_key(&key) {
                    store.delete(kind, &key);
                    store.manifests.delete(kind, &key);
                }
            }
            Event::Reset(listed) => reset(listed),
            Event::Absent => {
                tracing::warn!(
                    api_version = kind.api_version(),
                    kind = kind.name(),
                    "CRD not found: there are no resources of this kind until it is installed"
                );
                reset(Vec::new());
            }
        };
        let read = |object: &Object<'_>| {
            Some((RawObject::from(object).stored(kind)?, Manifest::read(kind, object.json().get())))
        };
        informer.run(read, on_event, stop).await;
        Ok(())
    }

    /// Watches the Services `<app id>-dapr`. They show which apps exist, even while an app has no pods.
    pub async fn watch_services(self, stop: CancellationToken) -> Result<(), BoxError> {
        let services = Collection::new(&ApiResource::erase::<Service>(&())).metadata_only();
        let informer = self.informer("Service", services.with_labels(&format!("{}=true", service::LABEL)));
        let (manifests, namespace) = (&self.store.manifests, self.namespace.as_ref());
        let app_of = |key: &Key| {
            Some(ObjectKey { name: key.name.strip_suffix(service::NAME_SUFFIX)?.to_owned(), ..object_key(key)? })
        };
        let on_event = |event| match event {
            Event::Apply(app) => manifests.apply_service(app),
            Event::Delete(key) => app_of(&key).iter().for_each(|app| manifests.delete_service(app)),
            Event::Reset(apps) => manifests.reset_services(namespace, apps),
            Event::Absent => {}
        };
        informer.run(|service| app_of(&service.key), on_event, stop).await;
        Ok(())
    }

    pub async fn watch_pods(self, stop: CancellationToken) -> Result<(), BoxError> {
        let pods = Collection::new(&ApiResource::erase::<Pod>(&())).metadata_only().with_fields(NOT_ENDED);
        let informer = self.informer("Pod", pods);
        let (store, namespace, uninjected) = (self.store, self.namespace, self.metrics.uninjected_pods);
        let reset = |pods: Vec<EnabledPod>| {
            let without = pods.iter().filter_map(|pod| Some((pod.key.clone(), pod.uninjected.clone()?)));
            uninjected.reset(namespace.as_ref(), without.collect());
            let pods = pods.into_iter().map(|pod| (pod.key, pod.dapr_pod)).collect();
            match &namespace {
                Some(namespace) => store.reset_pods_in(namespace, pods),
                None => store.reset_pods(pods),
            }
        };
        let on_event = |event: Event<EnabledPod>| match event {
            Event::Apply(pod) => {
                uninjected.apply(&pod.key, pod.uninjected);
                store.apply_pod(&pod.key, Some(pod.dapr_pod));
            }
            Event::Delete(key) => {
                if let Some(pod) = object_key(&key) {
                    uninjected.apply(&pod, None);
                    store.delete_pod(&pod);
                }
            }
            Event::Reset(pods) => reset(pods),
            Event::Absent => reset(Vec::new()),
        };
        informer.run(enabled_pod, on_event, stop).await;
        Ok(())
    }

    fn informer(&self, kind: &'static str, collection: Collection) -> Informer {
        let namespace = self.namespace.as_ref().map(Namespace::as_str);
        let informer = Informer::new(self.client.clone(), collection.in_namespace(namespace));
        self.metrics.informers().add(kind, informer)
    }
}

/// Converts an informer's key. Returns `None` if its namespace is not a valid name.
pub fn object_key(key: &Key) -> Option<ObjectKey> {
    Some(ObjectKey { namespace: Namespace::parse(&key.namespace).ok()?, name: key.name.clone() })
}

#[derive(Deserialize)]
struct PodHead {
    metadata: PodMetadata,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodMetadata {
    uid: String,
    creation_timestamp: Option<Timestamp>,
    annotations: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
}

/// A pod on which Dapr is enabled.
struct EnabledPod {
    key: ObjectKey,
    dapr_pod: DaprPod,
    uninjected: Option<UninjectedPod>,
}

fn enabled_pod(object: &Object<'_>) -> Option<EnabledPod> {
    let key = object_key(&object.key)?;
    let PodHead { metadata } = serde_json::from_str(object.json().get()).ok()?;
    let mut dapr_pod = app_configuration::dapr_pod(&key.name, &metadata.annotations)?;
    let uninjected = UninjectedPod::of(metadata.uid, &metadata.annotations, &metadata.labels);
    dapr_pod.is_injected = uninjected.is_none();
    dapr_pod.created = metadata.creation_timestamp.unwrap_or_default().as_millisecond().try_into().unwrap_or_default();
    Some(EnabledPod { key, dapr_pod, uninjected })
}
