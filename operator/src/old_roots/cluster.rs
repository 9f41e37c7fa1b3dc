//! What the evictions read of the cluster.

use std::time::Duration;

use identity::{Namespace, TrustAnchors, covers};
use informer::{ListError, list};
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::core::old_roots::{ControllerKind, Roots, WorkloadPod};
use crate::core::watchdog::{INJECTED, WEBHOOK, is_injector_ready};
use crate::pod_reader::all_pods;

/// Limit of one API call.
pub const CALL_LIMIT: Duration = Duration::from_secs(10);
const TRUST_BUNDLE: &str = "dapr-trust-bundle";
/// Sentry's annotation on that ConfigMap.
const OLD_ROOT_END: &str = "dapr.io/old-root-end";

/// Why no pod may be evicted now.
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    #[error("no sidecar injector is ready, so a new pod would get no sidecar")]
    NoInjector,
    #[error("the sidecar injector does not have the current root yet")]
    OldInjector,
    #[error("the ConfigMap {TRUST_BUNDLE} has no trust anchors")]
    NoAnchors,
    #[error("the API server could not be asked")]
    Api(#[from] kube::Error),
    #[error(transparent)]
    List(#[from] ListError),
    #[error("the API server did not answer within {CALL_LIMIT:?}")]
    NoAnswer,
}

#[derive(Clone)]
pub struct Cluster {
    pub client: Client,
    /// That of the control plane.
    pub namespace: Namespace,
    /// The key of the trust anchors in the ConfigMap.
    pub anchors_key: String,
}

impl Cluster {
    async fn get<K>(&self, namespace: &str, name: &str) -> Result<Option<K>, Obstacle>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + std::fmt::Debug,
    {
        call(Api::<K>::namespaced(self.client.clone(), namespace).get_opt(name)).await
    }

    pub(super) async fn roots(&self) -> Result<Roots, Obstacle> {
        let bundle: ConfigMap = self.get(self.namespace.as_str(), TRUST_BUNDLE).await?.ok_or(Obstacle::NoAnchors)?;
        let old_end = bundle.annotations().get(OLD_ROOT_END).and_then(|end| end.parse().ok());
        let anchors = bundle.data.and_then(|mut data| data.remove(&self.anchors_key));
        let anchors = anchors.filter(|pem| TrustAnchors::parse(pem.clone()).is_ok());
        Ok(Roots { anchors: anchors.ok_or(Obstacle::NoAnchors)?, old_end })
    }

    /// The injector writes the same anchors into its webhook that it gives to sidecars.
    pub(super) async fn check_injector(&self, roots: &Roots) -> Result<(), Obstacle> {
        // The Deployment has the name of the webhook.
        let deployment: Option<Deployment> = self.get(self.namespace.as_str(), WEBHOOK).await?;
        let found = call(Api::<MutatingWebhookConfiguration>::all(self.client.clone()).get_opt(WEBHOOK)).await?;
        let webhook = found.and_then(|found| found.webhooks?.into_iter().next());
        let webhook = webhook.filter(|_| is_injector_ready(deployment.as_slice())).ok_or(Obstacle::NoInjector)?;
        let has_roots = webhook.client_config.ca_bundle.is_some_and(|pem| covers(&pem.0, roots.anchors.as_bytes()));
        if has_roots { Ok(()) } else { Err(Obstacle::OldInjector) }
    }

    /// The injected pods that `is_wanted`. `namespace`: `None` for all.
    pub(super) async fn replicas(
        &self,
        namespace: Option<&Namespace>,
        roots: &Roots,
        is_wanted: impl Fn(&WorkloadPod) -> bool + Send + Sync,
    ) -> Result<Vec<WorkloadPod>, Obstacle> {
        let read = |json: &str| WorkloadPod::of(&serde_json::from_str::<Pod>(json).ok()?, roots).filter(&is_wanted);
        let pods = all_pods(namespace).with_labels(INJECTED);
        Ok(list(&self.client, &pods, |pod| read(pod.json().get())).await?)
    }

    /// The pods of the controller of `pod`, and how many it wants. One that is gone wants none.
    pub(super) async fn siblings(
        &self,
        pod: &WorkloadPod,
        roots: &Roots,
    ) -> Result<(Vec<WorkloadPod>, usize), Obstacle> {
        let Ok(parsed) = Namespace::parse(&pod.namespace) else { return Ok((Vec::new(), 0)) };
        let (namespace, name) = (&pod.namespace, &pod.controller.name);
        let wanted = match pod.kind {
            ControllerKind::ReplicaSet => {
                self.get::<ReplicaSet>(namespace, name).await?.and_then(|it| it.spec?.replicas)
            }
            ControllerKind::StatefulSet => {
                self.get::<StatefulSet>(namespace, name).await?.and_then(|it| it.spec?.replicas)
            }
            ControllerKind::DaemonSet => {
                self.get::<DaemonSet>(namespace, name).await?.and_then(|it| Some(it.status?.desired_number_scheduled))
            }
        };
        let pods = self.replicas(Some(&parsed), roots, |other| other.controller.uid == pod.controller.uid).await?;
        Ok((pods, wanted.and_then(|wanted| wanted.try_into().ok()).unwrap_or_default()))
    }
}

async fn call<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, Obstacle> {
    Ok(timeout(CALL_LIMIT, request).await.map_err(|_elapsed| Obstacle::NoAnswer)??)
}
