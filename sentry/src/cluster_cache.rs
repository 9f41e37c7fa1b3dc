//! Looks up pods and Configurations, first in a watch cache and then in the API server.
//!
//! The cache holds only pods with the injector's label, so neither its traffic nor its memory grows with other pods.
//! (During a root rotation, a separate [`AnchorWatch`] watches all pods.) If the cache lacks an object or is stale, the
//! API server is asked. If sentry has no permission to list, every lookup goes to the API server.

mod anchor_watch;
mod anchors;
mod cache;
mod configuration;
mod pod;

use std::sync::Arc;
use std::time::Duration;

use informer::{Collection, Informer, ListError, Object, is_missing, list};
use kube::Client;
use kube::api::ApiResource;
use kube::core::params::GetParams;
use kube::core::{GroupVersionKind, Request};
use parking_lot::Mutex;
use runtime::{BoxError, CancellationToken};
use serde::de::DeserializeOwned;

use crate::core::bundle::certificate_id::CertificateId;
use crate::core::issuance::pod_identity::Pod;
use crate::core::rotation::held_roots::HeldRoots;
pub use anchor_watch::AnchorWatch;
use cache::{Cache, all_pods, read};
use configuration::ConfigurationObject;
use pod::{CachedPod, PodObject};

/// Label that the injector gives to a pod with a sidecar.
const INJECTED: &str = "dapr.io/sidecar-injected";

#[derive(Debug, thiserror::Error)]
#[error("failed to get {kind} {namespace}/{name}")]
pub struct LookupError {
    kind: &'static str,
    namespace: String,
    name: String,
    #[source]
    source: Box<kube::Error>,
}

#[derive(Clone)]
pub struct ClusterCache {
    client: Client,
    /// The injected pods, each with the trust anchors of its sidecar.
    pods: Arc<Cache<(CachedPod, Arc<HeldRoots>)>>,
    /// The trust domain of each Configuration.
    configurations: Arc<Cache<Box<str>>>,
}

impl std::fmt::Debug for ClusterCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterCache").field("is_ready", &self.is_ready()).finish_non_exhaustive()
    }
}

/// Watches pods and Configurations, and fills a [`ClusterCache`] with them.
#[derive(Debug)]
pub struct Informers {
    cluster: ClusterCache,
    pods: Informer,
    configurations: Informer,
}

impl ClusterCache {
    /// Returns an empty cache, and the task that fills it.
    pub fn new(client: Client) -> (Self, Informers) {
        let (pods, pod_informer) = Cache::new(&client, &all_pods().with_labels(INJECTED));
        let (configurations, configuration_informer) = Cache::new(&client, &all_configurations());
        let cluster = Self { client, pods, configurations };
        let informers =
            Informers { cluster: cluster.clone(), pods: pod_informer, configurations: configuration_informer };
        (cluster, informers)
    }

    /// Whether both caches have been filled once, or cannot be because of missing permissions.
    pub fn is_ready(&self) -> bool {
        self.pods.is_ready() && self.configurations.is_ready()
    }

    /// Waits until [`ClusterCache::is_ready`].
    pub async fn ready(&self) {
        self.pods.ready().await;
        self.configurations.ready().await;
    }

    /// For each of the two caches, its name and the time since the API server last confirmed that it is current. The
    /// time is `None` before the first list.
    pub fn ages(&self) -> [(&'static str, Option<Duration>); 2] {
        [("pods", self.pods.age()), ("configurations", self.configurations.age())]
    }

    /// Looks up a pod in the cache alone. `None` if the cache lacks the pod or is stale.
    pub fn cached_pod(&self, namespace: &str, name: &str) -> Option<Pod> {
        self.pods.get(namespace, name).map(|(pod, _)| pod.into_pod(namespace, name))
    }

    /// The earliest time, from `now` on, at which an injected sidecar stops trusting the roots with these key digests,
    /// because its own copies of them expire. In Unix seconds; `None` if the cache has no such sidecar.
    pub fn next_end_of_trust(&self, keys: &[CertificateId], now: i64) -> Option<i64> {
        self.pods
            .all(|pods| pods.filter_map(|(_, (_, roots))| roots.trust_until(keys)).filter(|end| *end >= now).min())?
    }

    /// Asks the API server for a Configuration that enables the signing of workflow histories, and returns its
    /// `namespace/name`.
    pub async fn find_history_signing(&self) -> Result<Option<String>, ListError> {
        let name = |object: &Object<'_>| {
            let signs = read(object).is_some_and(|found: ConfigurationObject| found.signs_histories());
            signs.then(|| format!("{}/{}", object.key.namespace, object.key.name))
        };
        Ok(list(&self.client, &all_configurations(), name).await?.pop())
    }

    /// Starts to watch which trust anchors the pods have.
    pub async fn watch_anchors(&self) -> AnchorWatch {
        AnchorWatch::start(self.client.clone()).await
    }

    /// Gets a pod from the API server, bypassing the cache. `None` if it does not exist.
    pub async fn live_pod(&self, namespace: &str, name: &str) -> Result<Option<Pod>, LookupError> {
        let path = format!("/api/v1/namespaces/{namespace}/pods");
        let object: Option<PodObject> = self.get(&path, ObjectRef { kind: "pod", namespace, name }).await?;
        Ok(object.map(|object| CachedPod::from(object).into_pod(namespace, name)))
    }

    /// Trust domain of a Configuration: `None` if the Configuration does not exist, empty if it names none.
    pub async fn trust_domain_of(&self, namespace: &str, name: &str) -> Result<Option<String>, LookupError> {
        if let Some(domain) = self.configurations.get(namespace, name) {
            return Ok(Some(domain.into()));
        }
        let path = format!("/apis/dapr.io/v1alpha1/namespaces/{namespace}/configurations");
        let object: Option<ConfigurationObject> =
            self.get(&path, ObjectRef { kind: "configuration", namespace, name }).await?;
        Ok(object.map(|object| object.trust_domain().into()))
    }

    async fn get<T>(&self, path: &str, what: ObjectRef<'_>) -> Result<Option<T>, LookupError>
    where
        T: DeserializeOwned,
    {
        let failed = |source| LookupError {
            kind: what.kind,
            namespace: what.namespace.into(),
            name: what.name.into(),
            source: Box::new(source),
        };
        let request = Request::new(path)
            .get(what.name, &GetParams::default())
            .map_err(|error| failed(kube::Error::BuildRequest(error)))?;
        match self.client.request(request).await {
            Ok(object) => Ok(Some(object)),
            Err(kube::Error::Api(status)) if is_missing(&status, what.name) => Ok(None),
            Err(error) => Err(failed(error)),
        }
    }
}

#[derive(Clone, Copy)]
struct ObjectRef<'a> {
    kind: &'static str,
    namespace: &'a str,
    name: &'a str,
}

fn all_configurations() -> Collection {
    let kind = GroupVersionKind::gvk("dapr.io", "v1alpha1", "Configuration");
    Collection::new(&ApiResource::from_gvk_with_plural(&kind, "configurations"))
}

impl Informers {
    /// Keeps the caches up to date until `stop`.
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let ClusterCache { pods, configurations, .. } = &self.cluster;
        // Most pods have the same anchors, so remember the last PEM and share its parsed form.
        let last = Mutex::<(String, Arc<HeldRoots>)>::default();
        let keep_pod = |object: &Object<'_>| {
            let pod = read::<PodObject>(object).map(CachedPod::from).filter(CachedPod::is_small)?;
            let anchors = read::<anchors::PodObject>(object)?;
            let (pem, mut last) = (anchors.sidecar_anchors().unwrap_or_default(), last.lock());
            if last.0 != pem {
                *last = (pem.to_owned(), Arc::new(HeldRoots::read(pem)));
            }
            Some((pod, Arc::clone(&last.1)))
        };
        let keep_domain =
            |object: &Object<'_>| read::<ConfigurationObject>(object).map(ConfigurationObject::trust_domain);
        tokio::join!(
            pods.run(self.pods, keep_pod, stop.clone()),
            configurations.run(self.configurations, keep_domain, stop)
        );
        Ok(())
    }
}
