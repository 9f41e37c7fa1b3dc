//! Reports problems with an object to its owner: log, metric and an Event on the object.

use k8s_openapi::api::core::v1::ObjectReference;
use runtime::events::{self, Events, Severity};
use runtime::{BoxError, CancellationToken};
use tokio::sync::mpsc;

use crate::core::object_problem::{ObjectProblem, ProblemReport};
use crate::core::sidecar_version::SidecarVersion;
use crate::core::template::Absence;
use crate::log_limit::limited_log;
use crate::metrics::Metrics;

pub async fn run(
    mut reports: mpsc::Receiver<ProblemReport>,
    metrics: Metrics,
    events: Events,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let log = limited_log();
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
        events.report(event(&report));
    }
}

fn count(report: &ProblemReport, metrics: &Metrics) {
    match report.problem {
        Some(ObjectProblem::Unreadable(_)) => metrics.object_refused(report.kind),
        Some(ObjectProblem::Unresolved(_)) => metrics.secret_unresolved(report.kind),
        Some(ObjectProblem::InvalidPolicy(_) | ObjectProblem::Withheld { .. }) | None => {}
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
        None => tracing::info!(%namespace, name, kind = kind_name, left_out, "resource has no more problems"),
    }
}

fn event(report: &ProblemReport) -> events::Report {
    let ProblemReport { kind, key, uid, problem } = report;
    let (severity, reason, note) = match problem {
        Some(ObjectProblem::Unreadable(reason)) => (
            Severity::Warning,
            "Unreadable",
            format!("{reason}. Sidecars keep the last version that could be read; new ones go without the field"),
        ),
        Some(ObjectProblem::Unresolved(missing_value)) => {
            let reason = match missing_value.absence {
                Absence::Secret | Absence::Late => "SecretMissing",
                Absence::Key => "SecretKeyMissing",
                Absence::Refused(_) => "SecretRefused",
                Absence::Name => "SecretNameInvalid",
                Absence::TooLarge => "SecretTooLarge",
            };
            (Severity::Warning, reason, format!("{missing_value}. The last known value, if any, is served"))
        }
        Some(ObjectProblem::InvalidPolicy(reason)) => (
            Severity::Warning,
            "InvalidPolicy",
            format!(
                "{reason}. daprd 1.19 would skip the whole policy, so it gets only the valid grants within the limits \
                 and denies other calls. Correct or split the policy"
            ),
        ),
        Some(ObjectProblem::Withheld { app_id, version, reason }) => {
            let cause = if *version == SidecarVersion::Unknown {
                "The version of the sidecar is unknown: give the daprd image its version as tag"
            } else {
                "The sidecar is too old for this policy"
            };
            let note =
                format!("{reason}. A sidecar of {app_id} does not get such grants and denies their calls. {cause}");
            (Severity::Warning, "GrantWithheld", note)
        }
        None => (Severity::Normal, "Resolved", "What was reported before is in order again".to_owned()),
    };
    let about = ObjectReference {
        api_version: Some(kind.api_version().to_owned()),
        kind: Some(kind.name().to_owned()),
        namespace: Some(key.namespace.to_string()),
        name: Some(key.name.clone()),
        uid: Some(uid.clone()).filter(|uid| !uid.is_empty()),
        ..ObjectReference::default()
    };
    events::Report { about, severity, reason, note }
}

#[cfg(test)]
mod tests {
    use identity::Namespace;

    use super::*;
    use crate::core::api_kind::ApiKind;
    use crate::core::object::ObjectKey;
    use crate::core::template::MissingValue;

    #[test]
    fn an_event_names_object_field_and_what_is_allowed() {
        let report = |problem| ProblemReport {
            kind: ApiKind::Configuration,
            key: ObjectKey { namespace: Namespace::parse("shop").unwrap(), name: "app".to_owned() },
            uid: "u".to_owned(),
            problem,
        };
        let unreadable =
            event(&report(Some(ObjectProblem::Unreadable("field a is 5 where a string is allowed".into()))));
        assert_eq!((unreadable.severity, unreadable.reason), (Severity::Warning, "Unreadable"));
        assert!(unreadable.note.starts_with("field a is 5 where a string is allowed. "), "{}", unreadable.note);
        assert_eq!(unreadable.about.kind.as_deref(), Some("Configuration"));
        let missing_value = MissingValue { secret: "my secret".into(), key: "k".into(), absence: Absence::Name };
        let invalid = event(&report(Some(ObjectProblem::Unresolved(missing_value))));
        assert_eq!(invalid.reason, "SecretNameInvalid");
        assert!(invalid.note.contains("secretKeyRef.name is \"my secret\""), "{}", invalid.note);
        assert_eq!(event(&report(None)).severity, Severity::Normal);
    }
}
