//! The problems that the operator runs into while serving a Dapr resource, such as a missing Secret, and the texts with
//! which conditions and Kubernetes Events report them to the resource's owner.

use std::sync::Arc;

use identity::AppId;
use rules::rule::{MISSING_SECRET, MISSING_SECRET_KEY};

use super::condition::Problem;
use crate::core::api_kind::ApiKind;
use crate::core::distribution::sidecar_version::SidecarVersion;
use crate::core::encoding::object::ObjectKey;
use crate::core::encoding::template::{Absence, MissingValue};

/// Max characters of a problem's description. It may quote the name in a reference, which can be a megabyte long.
const LONGEST_NOTE: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObjectProblem {
    /// The stored object cannot be read. Names the field, what was found and what is allowed.
    Unreadable(Arc<str>),
    /// A reference to a Secret has no current value.
    Unresolved(MissingValue),
    /// The field with this path is from a newer CRD and refers to a Secret, which the operator therefore does not
    /// resolve.
    SecretInNewerField(Arc<str>),
    /// Sidecars of 1.19 would skip this WorkflowAccessPolicy. Names the field, what was found and what is allowed.
    InvalidPolicy(Arc<str>),
    /// A sidecar was sent a WorkflowAccessPolicy without the grants that it cannot enforce. `reason` says why the first
    /// of them was removed.
    Withheld { app_id: AppId, version: SidecarVersion, reason: Arc<str> },
    /// The last change of a Component is withheld from running sidecars, because a sidecar exited after getting it.
    /// Contains the whole message.
    Held(Arc<str>),
}

impl ObjectProblem {
    /// The value of the field `reason` in conditions and Events.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Unreadable(_) => "Unreadable",
            Self::Unresolved(missing_value) => match missing_value.absence {
                Absence::Secret | Absence::Late => "SecretMissing",
                Absence::Key => "SecretKeyMissing",
                Absence::Refused(_) => "SecretRefused",
                Absence::Name => "SecretNameInvalid",
                Absence::TooLarge => "SecretTooLarge",
            },
            Self::SecretInNewerField(_) => "SecretInNewerField",
            Self::InvalidPolicy(_) => "InvalidPolicy",
            Self::Withheld { .. } => "GrantWithheld",
            Self::Held(_) => "ChangeHeld",
        }
    }

    /// Whether `annotation`, the value of a resource's annotation for suppressing findings, covers this problem. It may
    /// name the problem's reason, or the rule by which `kubectl dapr analyze` finds the same problem.
    pub fn is_suppressed_by(&self, annotation: &str) -> bool {
        let rule = match self {
            Self::Unresolved(MissingValue { absence: Absence::Key, .. }) => Some(&MISSING_SECRET_KEY),
            Self::Unresolved(_) => Some(&MISSING_SECRET),
            _ => None,
        };
        rules::suppressed(annotation)
            .any(|word| word.eq_ignore_ascii_case(self.reason()) || rule.is_some_and(|rule| rule.is_named(word)))
    }

    pub fn to_problem(&self) -> Problem {
        let note = match self {
            Self::Unreadable(reason) => {
                format!(
                    "{reason}. Sidecars keep the last version that could be read; if there is none, they get the \
                     resource without the field"
                )
            }
            Self::Unresolved(missing_value) => {
                let fix = match missing_value.absence {
                    Absence::Secret => format!("; create it in this namespace with the key {:?}", missing_value.key),
                    Absence::Key => "; add the key, or correct secretKeyRef.key".to_owned(),
                    Absence::Late | Absence::Refused(_) | Absence::Name | Absence::TooLarge => String::new(),
                };
                format!("{missing_value}{fix}. The last known value, if any, is served")
            }
            Self::SecretInNewerField(field) => format!(
                "{field} is newer than this control plane, so sidecars get its secretKeyRef without the value. Upgrade \
                 the control plane, unless the sidecar reads that Secret itself"
            ),
            Self::InvalidPolicy(reason) => format!(
                "{reason}. daprd 1.19 would skip the whole policy, so such sidecars get only the valid grants within \
                 the limits and deny other calls. Correct or split the policy"
            ),
            Self::Held(message) => message.to_string(),
            Self::Withheld { app_id, version, reason } => {
                let cause = if *version == SidecarVersion::Unknown {
                    "The version of the sidecar is unknown: tag the daprd image with its version"
                } else {
                    "The sidecar is too old for this policy"
                };
                format!("{reason}. A sidecar of {app_id} does not get such grants and denies their calls. {cause}")
            }
        };
        let is_error = !matches!(self, Self::SecretInNewerField(_));
        Problem { is_error, reason: self.reason(), note: note.chars().take(LONGEST_NOTE).collect() }
    }
}

/// A new problem with an object, or the end of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProblemReport {
    pub kind: ApiKind,
    pub key: ObjectKey,
    /// The object's UID; empty if the object cannot be read.
    pub uid: String,
    /// The new problem, or `None` if the last reported one is resolved.
    pub problem: Option<ObjectProblem>,
}
