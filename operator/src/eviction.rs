//! The [`Gate`], through which every eviction of a user's pod by the operator passes.
//!
//! The watchdog and the tasks for stranded sidecars and for old roots each ask it to evict pods. It first looks for
//! *hazards*, which are reasons why the eviction could do harm, and *spares* the pod (exempts it from eviction) if one
//! of them applies to the eviction's purpose. `docs/restart.md` explains this for users.

pub mod cluster;

use std::sync::{Arc, Once};

use informer::is_missing;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use literals::pod::{controller_of, is_ready};
use rules::hazard::{Hazard, Purpose, opts_out};
use runtime::events::{Events, Report, Severity};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use self::cluster::{ApiError, Cluster, IsDue, if_allowed};
use crate::core::eviction::controller::is_job;
use crate::core::eviction::{Eviction, History, Replicas};
use crate::dynamic_resource::reference_to_owner;

/// A pod that is to be evicted.
pub struct Request<'a> {
    pub purpose: Purpose,
    pub namespace: &'a str,
    pub name: &'a str,
    pub uid: &'a str,
    /// A predicate that recognizes the controller's other pods that have the same fault.
    pub is_due: IsDue<'a>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Evicted,
    /// The pod was deleted or replaced meanwhile, or the operator may not read it.
    Gone,
    /// The eviction was not attempted, because of this hazard.
    Spared(Hazard),
    /// The eviction was refused. Contains the message of the disruption budget, the admission policy or the API server.
    Refused(String),
}

/// Checks and carries out evictions. It handles one request at a time, so that each sees the evictions before it.
/// Clones share the lock and the history.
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

    /// Evicts the pod within its disruption budgets, unless there is a hazard that applies to the request's purpose.
    pub async fn evict(&self, request: Request<'_>) -> Result<Outcome, ApiError> {
        let Request { purpose, namespace, name, uid, is_due } = request;
        let mut history = self.history().await;
        // This hazard is checked first because it needs no API call, and thousands of pods may be waiting.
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
        // An error is recorded too, because the eviction may have succeeded although its answer was lost.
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

    /// Creates a warning Event with `reason` for each eviction whose replacement pod should be ready by now and is not.
    /// Only evictions for one of the `purposes` count. Returns whether there is any.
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

    /// Whether the replacement of an evicted pod is still starting and not yet overdue. A pod that was spared because
    /// of it should be tried again soon.
    pub async fn is_in_progress(&self) -> bool {
        self.history().await.is_in_progress(self.started.elapsed())
    }

    /// Locks the history of evictions. Before returning it, asks the API server about the replacements that are due for
    /// a readiness check.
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

    /// Whether the evicted pod's controller has all its pods ready. Also true if the controller is gone, may not be
    /// read, or is of an unknown kind.
    async fn is_replaced(&self, Eviction { namespace, controller: owner, .. }: &Eviction) -> Result<bool, ApiError> {
        let Some(controller) = self.cluster.controller(namespace, owner).await? else { return Ok(true) };
        Ok(self.cluster.replicas(namespace, owner, Some(&controller), &|_| false).await?.are_ready())
    }

    /// Collects the hazards of evicting `pod`, and the pods of its controller. Permanent hazards come before transient
    /// ones, because only the first that applies is reported.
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

    /// Calls the Eviction API. If that API is missing or forbidden, the watchdog deletes the pod instead, as upstream's
    /// watchdog does. For all other purposes, a pod is never deleted.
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
            // Codes above 500, from a gateway or a timeout, stay errors, because the pod may have been evicted. 500
            // itself is a refusal: the API server answers with it for a pod that has two disruption budgets.
            Err(ApiError::Call(kube::Error::Api(status))) if status.code <= 500 => Ok(Outcome::Refused(status.message)),
            answer => answer.map(|()| Outcome::Evicted),
        }
    }
}
