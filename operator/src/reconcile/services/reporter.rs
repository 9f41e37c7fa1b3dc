//! Reports what happens to the Services of Dapr-enabled workloads, as log lines and as Kubernetes Events on the
//! workloads.

use k8s_openapi::api::core::v1::ObjectReference;
use runtime::events::{Events, Report, Severity};
use runtime::log_limiter::LogLimiter;

use crate::core::service::owners::{Owner, Refused, ServiceKey};
use crate::core::service::pacing::Streak;
use crate::core::service::{Workload, WorkloadKey};

/// Consecutive failures after which an Event is written. One or two conflicts are normal.
const REPORTED_FAILURE: u32 = 3;
/// Consecutive writes of a Service after which an Event says that another controller keeps reverting it.
const REPORTED_WRITE: u32 = 8;

pub(super) struct Reporter {
    events: Events,
    /// Rate-limits the log lines of each namespace.
    log: LogLimiter<String>,
}

impl Reporter {
    pub(super) fn new(events: Events) -> Self {
        Self { events, log: LogLimiter::strict() }
    }

    /// Reports a workload that has Dapr enabled but cannot get a Service.
    pub(super) fn refused(&self, refused: &Refused) {
        let (workload, problem) = (refused.key.to_string(), refused.problem.as_str());
        if let Some(left_out) = self.log.next(refused.key.namespace.clone()) {
            tracing::warn!(namespace = refused.key.namespace, workload, problem, left_out, "workload gets no Service");
        }
        let note = format!("{workload} gets no Service for its Dapr sidecars: {problem}");
        self.event(&refused.key, &refused.uid, "DaprServiceRefused", note);
    }

    pub(super) fn deleted(&self, key: &ServiceKey, owner: &Owner) {
        if let Some(left_out) = self.log.next(key.namespace.clone()) {
            tracing::info!(
                namespace = key.namespace, service = key.name, owner = %owner.key, left_out,
                "deleted a Service that no workload claims"
            );
        }
    }

    /// Reports that `loser` gets no Service, because `owner` has the same app id and owns the Service.
    pub(super) fn lost(&self, key: &ServiceKey, owner: &Workload, loser: &Workload) {
        let (owner_name, loser_name) = (owner.key.to_string(), loser.key.to_string());
        if let Some(left_out) = self.log.next(key.namespace.clone()) {
            tracing::warn!(
                namespace = key.namespace,
                service = key.name,
                owner = owner_name,
                loser = loser_name,
                left_out,
                "two workloads have the same app id: only one of them gets the Service"
            );
        }
        let note = format!(
            "Service {} belongs to {owner_name} ({} replicas); {loser_name} ({} replicas) has the same dapr.io/app-id and gets none",
            key.name, owner.replicas, loser.replicas
        );
        self.event(&loser.key, &loser.uid, "DaprServiceHasAnotherOwner", note);
    }

    /// Reports the outcome of a reconciliation if it is notable: repeated failures, the recovery from them, or repeated
    /// reverts by another controller. `error` is set if this reconciliation failed.
    pub(super) fn reconciled(
        &self,
        key: &ServiceKey,
        owner: Option<&Workload>,
        streak: Streak,
        error: Option<&(impl std::error::Error + 'static)>,
    ) {
        let (namespace, service) = (key.namespace.as_str(), key.name.as_str());
        let (reason, note) = match error {
            Some(error) if streak.failures == REPORTED_FAILURE => {
                let error = error as &dyn std::error::Error;
                if let Some(left_out) = self.log.next(key.namespace.clone()) {
                    tracing::warn!(
                        namespace,
                        service,
                        error,
                        left_out,
                        "Service cannot be reconciled, retrying with backoff"
                    );
                }
                ("DaprServiceFailed", format!("Service {service} cannot be reconciled: {error}"))
            }
            Some(error) => {
                let error = error as &dyn std::error::Error;
                tracing::debug!(namespace, service, error, "Service cannot be reconciled");
                return;
            }
            None if streak.recovered_from >= REPORTED_FAILURE => {
                if let Some(left_out) = self.log.next(key.namespace.clone()) {
                    tracing::info!(namespace, service, left_out, "Service is reconciled again");
                }
                return;
            }
            None if streak.writes == REPORTED_WRITE => {
                if let Some(left_out) = self.log.next(key.namespace.clone()) {
                    tracing::warn!(
                        namespace,
                        service,
                        left_out,
                        "another controller keeps reverting the Service, writing it with backoff"
                    );
                }
                (
                    "DaprServiceContended",
                    format!("another controller reverts Service {service} each time it is written"),
                )
            }
            None => return,
        };
        if let Some(owner) = owner {
            self.event(&owner.key, &owner.uid, reason, note);
        }
    }

    fn event(&self, workload: &WorkloadKey, uid: &str, reason: &'static str, note: String) {
        let about = ObjectReference {
            api_version: Some(workload.kind.api_version()),
            kind: Some(workload.kind.name().to_owned()),
            namespace: Some(workload.namespace.clone()),
            name: Some(workload.name.clone()),
            uid: Some(uid.to_owned()),
            ..ObjectReference::default()
        };
        self.events.report(Report { about, severity: Severity::Warning, reason, note });
    }
}
