//! Detects a rollout of the operator itself, during which replicas of another release may be running.
//!
//! Upstream's operator sends every write of a resource to its sidecars, even a write of the status, and some sidecars
//! then reopen a Subscription or restart. So no status is written during an upgrade or a rollback.

use std::collections::BTreeSet;
use std::time::Duration;

use identity::Namespace;
use informer::{Collection, Object, list};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::{ApiResource, PartialObjectMeta};
use tokio::time::{Instant, timeout};

/// How long the result of a check is cached. A new replica needs longer than this to get its first sidecar.
const HOLDS_FOR: Duration = Duration::from_secs(2);
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Rollout {
    client: Client,
    replicas: Collection,
    checked_at: Option<Instant>,
    is_in_progress: bool,
}

impl Rollout {
    pub fn new(client: Client, namespace: &Namespace) -> Self {
        let pods = Collection::new(&ApiResource::erase::<Pod>(&())).in_namespace(Some(namespace.as_str()));
        let replicas = pods.with_labels("app=dapr-operator").with_fields("status.phase=Running").metadata_only();
        Self { client, replicas, checked_at: None, is_in_progress: false }
    }

    /// Whether the operator's running pods come from more than one pod template. If the pods cannot be listed, returns
    /// the previous result.
    pub async fn is_in_progress(&mut self) -> bool {
        if self.checked_at.is_none_or(|at| at.elapsed() >= HOLDS_FOR) {
            if let Ok(Ok(templates)) = timeout(LIST_TIMEOUT, list(&self.client, &self.replicas, template)).await {
                let is_in_progress = BTreeSet::from_iter(templates).len() > 1;
                if is_in_progress && !self.is_in_progress {
                    tracing::info!("the operator is being replaced, writing no status of resources until that is done");
                }
                self.is_in_progress = is_in_progress;
            }
            self.checked_at = Some(Instant::now());
        }
        self.is_in_progress
    }
}

/// The pod's label `pod-template-hash`. `None` for a pod that is past its deletion deadline, such as one on a failed
/// node.
fn template(pod: &Object<'_>) -> Option<String> {
    let PartialObjectMeta::<Pod> { metadata, .. } = serde_json::from_str(pod.json().get()).ok()?;
    let is_running = metadata.deletion_timestamp.is_none_or(|end| end.0 > Timestamp::now());
    metadata.labels?.remove("pod-template-hash").filter(|_| is_running)
}
