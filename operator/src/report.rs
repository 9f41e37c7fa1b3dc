//! Logs and counts the problems that this replica has with Dapr resources, such as unreadable fields and missing
//! Secrets.
//!
//! Creating Kubernetes Events for them is left to the leader, with one exception. If a grant of a WorkflowAccessPolicy
//! is withheld from a sidecar, only the replica that serves the sidecar knows it, so this task creates that Event.

use runtime::events::{self, Events, Severity};
use runtime::log_limiter::LogLimiter;
use runtime::{BoxError, CancellationToken};
use tokio::sync::mpsc;

use crate::core::reporting::condition::Problem;
use crate::core::reporting::object_problem::{ObjectProblem, ProblemReport};
use crate::dynamic_resource::reference_to;
use crate::metrics::Metrics;

pub async fn run(
    mut reports: mpsc::Receiver<ProblemReport>,
    metrics: Metrics,
    events: Events,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let log = LogLimiter::strict();
    loop {
        let report = tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            Some(report) = reports.recv() => report,
        };
        count(&report, &metrics);
        if let Some(left_out) = log.next(report.key.namespace.clone()) {
            write(&report, left_out);
        }
        if let Some(withheld @ ObjectProblem::Withheld { .. }) = &report.problem {
            let Problem { reason, note, .. } = withheld.to_problem();
            let about = reference_to(report.kind, &report.key, &report.uid);
            events.report(events::Report { about, severity: Severity::Warning, reason, note });
        }
    }
}

fn count(report: &ProblemReport, metrics: &Metrics) {
    match report.problem {
        Some(ObjectProblem::Unreadable(_)) => metrics.object_refused(report.kind),
        Some(ObjectProblem::Unresolved(_)) => metrics.secret_unresolved(report.kind),
        Some(
            ObjectProblem::InvalidPolicy(_)
            | ObjectProblem::SecretInNewerField(_)
            | ObjectProblem::Withheld { .. }
            | ObjectProblem::Held(_),
        )
        | None => {}
    }
}

fn write(report: &ProblemReport, left_out: u64) {
    let ProblemReport { kind, key, problem, .. } = report;
    let (namespace, name, kind_name) = (&key.namespace, &key.name, kind.name());
    match problem {
        Some(ObjectProblem::Unreadable(reason)) => {
            tracing::error!(
                %namespace, name, kind = kind_name, %reason, left_out,
                "resource cannot be read: sidecars keep its last good version"
            );
        }
        Some(ObjectProblem::Unresolved(missing_value)) => {
            tracing::warn!(
                %namespace, name, kind = kind_name, reason = %missing_value, left_out,
                "Secret reference cannot be resolved: the last known value is served, if there is one"
            );
        }
        Some(ObjectProblem::InvalidPolicy(reason)) => {
            tracing::warn!(
                %namespace, name, %reason, left_out,
                "WorkflowAccessPolicy is invalid for daprd 1.19: those sidecars get only its valid grants"
            );
        }
        Some(ObjectProblem::Withheld { app_id, version, reason }) => {
            tracing::warn!(
                %namespace, name, %app_id, ?version, %reason, left_out,
                "grant of a WorkflowAccessPolicy withheld: the sidecar cannot enforce it"
            );
        }
        Some(ObjectProblem::SecretInNewerField(field)) => {
            tracing::warn!(
                %namespace, name, kind = kind_name, %field, left_out,
                "a field that is newer than this control plane refers to a Secret, which is not resolved"
            );
        }
        Some(ObjectProblem::Held(reason)) => {
            tracing::warn!(%namespace, name, %reason, left_out, "change of a Component is held back");
        }
        None => tracing::info!(%namespace, name, kind = kind_name, left_out, "resource has no more problems"),
    }
}
