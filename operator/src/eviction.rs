//! The one gate through which the operator removes pods of users. `docs/restart.md` is for them.

pub mod cluster;

use std::sync::{Arc, Once};

use informer::is_missing;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use rules::hazard::{Hazard, Purpose, opts_out};
use runtime::events::{Events, Report, Severity};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use self::cluster::{ApiError, Cluster, IsDue, if_allowed};
use crate::core::eviction::controller::{controller_of, is_job};
use crate::core::eviction::{Eviction, History, Replicas, is_ready};
use crate::dynamic_resource::reference_to_owner;

/// A pod that is to be evicted.
pub struct Request<'a> {
    pub purpose: Purpose,
    pub namespace: &'a str,
    pub name: &'a str,
    pub uid: &'a str,
    /// Tells the other pods that have the same fault.
    pub is_due: IsDue<'a>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Evicted,
    /// The pod was deleted or replaced meanwhile.
    Gone,
    Spared(Hazard),
    /// With the message of a disruption budget, a policy or the API server.
    Refused(String),
}

/// Clones are the same gate. It lets one request in at a time, so that each sees the evictions of the others.
#[derive(Clone)]
pub struct Gate {
    pub cluster: Cluster,
    history: Arc<Mutex<History>>,
    started: Instant,
}

impl Gate {
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster, history: Arc::default(), started: Instant::now() }
    }

    /// Evicts the pod within its disruption budgets, unless a hazard stops that.
    pub async fn evict(&self, request: Request<'_>) -> Result<Outcome, ApiError> {
        let Request { purpose, namespace, name, uid, is_due } = request;
        let mut history = self.history().await;
        // This needs no request, and thousands of pods may be waiting.
        if Hazard::EarlierReplacement.stops(purpose) && history.holds_up(namespace, self.started.elapsed()) {
            return Ok(Outcome::Spared(Hazard::EarlierReplacement));
        }
        let Some(pod) = if_allowed(self.cluster.pod(namespace, name, uid).await)?.flatten() else {
            return Ok(Outcome::Gone);
        };
        let Some(owner) = controller_of(&pod.metadata) else { return Ok(Outcome::Spared(Hazard::BarePod)) };
        let (mut hazards, replicas) = Box::pin(self.examine(&pod, owner, is_due)).await?;
        hazards.extend(history.comes_back(&owner.uid).then_some(Hazard::ComesBack));
        if let Some(hazard) = hazards.into_iter().find(|hazard| hazard.stops(purpose)) {
            return Ok(Outcome::Spared(hazard));
        }
        let outcome = self.remove(&pod, purpose).await;
        // Without an answer, the pod may be evicted too.
        if matches!(outcome, Ok(Outcome::Evicted) | Err(_)) {
            let (controller, at) = (owner.clone(), self.started.elapsed());
            history.record(
                Eviction { purpose, namespace: namespace.into(), pod: name.into(), controller, at },
                uid,
                &replicas,
            );
        }
        outcome
    }

    /// Warns of the evictions for these purposes whose replacements should be ready by now. Returns whether there is one.
    pub async fn report_overdue(&self, purposes: &[Purpose], events: &Events, reason: &'static str) -> bool {
        let history = self.history().await;
        let overdue: Vec<_> =
            history.overdue(self.started.elapsed()).filter(|it| purposes.contains(&it.purpose)).collect();
        for Eviction { namespace, pod, controller, .. } in &overdue {
            let note = format!("the evicted pod {pod} has no ready replacement: `kubectl dapr apps` tells why");
            events.report(Report {
                about: reference_to_owner(namespace, controller),
                severity: Severity::Warning,
                reason,
                note,
            });
        }
        !overdue.is_empty()
    }

    /// Whether a replacement is starting, so that a pod that waits should be offered again soon.
    pub async fn is_under_way(&self) -> bool {
        self.history().await.is_under_way(self.started.elapsed())
    }

    /// Brings it up to date first.
    async fn history(&self) -> MutexGuard<'_, History> {
        let mut history = self.history.lock().await;
        for eviction in history.take_due_looks(self.started.elapsed()) {
            match Box::pin(self.is_replaced(&eviction)).await {
                Ok(true) => history.replaced(&eviction),
                Err(ApiError::NoAnswer) => break,
                Ok(false) | Err(_) => {}
            }
        }
        history
    }

    async fn is_replaced(&self, Eviction { namespace, controller: owner, .. }: &Eviction) -> Result<bool, ApiError> {
        let Some(controller) = self.cluster.controller(namespace, owner).await? else { return Ok(true) };
        Ok(self.cluster.replicas(namespace, owner, Some(&controller), &|_| false).await?.are_ready())
    }

    /// The lasting hazards come first, because the first is reported.
    async fn examine(
        &self,
        pod: &Pod,
        owner: &OwnerReference,
        is_due: IsDue<'_>,
    ) -> Result<(Vec<Hazard>, Replicas), ApiError> {
        let (cluster, namespace) = (&self.cluster, &pod.namespace().unwrap_or_default());
        let mut hazards = Vec::from_iter(opts_out(&pod.metadata).then_some(Hazard::OptedOut));
        let controller = cluster.controller(namespace, owner).await?;
        match &controller {
            Some(controller) => {
                let deployment = match controller_of(&controller.metadata) {
                    Some(above) => cluster.controller(namespace, above).await?,
                    None => None,
                };
                hazards.extend(controller.hazards(pod, deployment.as_ref().unwrap_or(controller)));
            }
            None if is_job(owner) => hazards.push(Hazard::Job),
            None => hazards.push(Hazard::UnknownController(owner.kind.clone())),
        }
        hazards.extend(match cluster.injector().await? {
            Some(webhook) => (!cluster.selects(webhook, pod).await?).then_some(Hazard::NotSelected),
            None => Some(Hazard::NoInjector),
        });
        hazards.extend(cluster.missing_service().await?.map(Hazard::ServiceDown));
        let replicas = cluster.replicas(namespace, owner, controller.as_ref(), is_due).await?;
        hazards.extend(replicas.hazard(is_ready(pod)));
        Ok((hazards, replicas))
    }

    /// Only the watchdog deletes the pod if evictions are not available, as upstream's does.
    async fn remove(&self, pod: &Pod, purpose: Purpose) -> Result<Outcome, ApiError> {
        static WARNING: Once = Once::new();
        let (name, mut answer) = (pod.name_any(), self.cluster.evict(pod).await);
        if let (Purpose::Watchdog, Err(ApiError::Call(kube::Error::Api(status)))) = (purpose, &answer)
            && ((status.code == 404 && !is_missing(status, &name))
                || (status.code == 403 && status.message.contains("pods/eviction")))
        {
            WARNING.call_once(|| {
                tracing::warn!(
                    error = status.message,
                    "evictions are not available: deleting pods instead, regardless of disruption budgets"
                );
            });
            answer = self.cluster.delete(pod).await;
        }
        match answer {
            Err(ApiError::Call(kube::Error::Api(status))) if status.code == 409 || is_missing(&status, &name) => {
                Ok(Outcome::Gone)
            }
            // After a gateway's error or a timeout, the pod may be evicted. A pod with two budgets is refused with 500.
            Err(ApiError::Call(kube::Error::Api(status))) if status.code <= 500 => Ok(Outcome::Refused(status.message)),
            answer => answer.map(|()| Outcome::Evicted),
        }
    }
}
