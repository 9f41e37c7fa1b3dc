//! Problems that the injector finds in a pod that asks for a sidecar.
//!
//! A finding does not change how the pod is patched. It becomes a warning for the user, except that with
//! `--advice=deny` the injector rejects a workload that has a fatal finding. Its [`Effect`] sorts the warnings, is a
//! label of the metric `dapr_injector_findings`, and determines the exit code of `injector explain`.

use std::borrow::Cow;
use std::fmt;

/// Max number of findings about one pod or Namespace. Real objects have only a few.
pub const MAX_FINDINGS: usize = 32;
/// Max number of characters of a user's text that a message repeats.
const MAX_SHOWN: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodFinding {
    /// What the finding is about, such as the key of an annotation, a field of the pod, or a Component.
    pub place: String,
    pub problem: Problem,
    pub effect: Effect,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The value has the wrong type.
    #[error("{found} is not {wanted}")]
    Malformed {
        /// The value in quotes, or a description in its place if the value may be secret.
        found: String,
        wanted: String,
    },
    /// The value is a valid size, but implausibly small.
    #[error("{found} means only {bytes} bytes{}", did_you_mean(meant.as_deref()))]
    TooSmall {
        /// The value, in quotes.
        found: String,
        bytes: String,
        /// The same number in the annotation's usual unit, if the value has no unit or `m`.
        meant: Option<String>,
    },
    /// A referenced object does not exist.
    #[error("there is no {what}")]
    Missing { what: String },
    /// Two settings contradict each other.
    #[error("{what}")]
    Conflict { what: String },
    /// The annotation has no effect without another one.
    #[error("has an effect only if {switch} is \"true\"")]
    Unused { switch: &'static str },
    /// There is no such annotation.
    #[error("is not an annotation of Dapr{}", did_you_mean(*nearest))]
    Unknown {
        /// The annotation with a similar name.
        nearest: Option<&'static str>,
    },
    /// Only old releases had this annotation.
    #[error("is no longer an annotation of Dapr{}", did_you_mean(*successor))]
    Retired { successor: Option<&'static str> },
    /// The user who creates the pod is not allowed to have sidecars injected.
    #[error("may not have sidecars injected; {}", how_to_allow(entry.as_deref()))]
    Unlisted {
        /// The entry for `allowedServiceAccounts` that would allow the user: `namespace:name`, in quotes. `None` if the
        /// user is not a service account.
        entry: Option<String>,
    },
}

/// The consequence of a finding. The variants are ordered from the most to the least severe.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// The pod starts without a sidecar.
    Bare,
    /// The API server rejects the pod.
    Refused,
    /// The sidecar exits at its start.
    Exits,
    /// The Job never completes, because its sidecar keeps running.
    Hangs,
    /// The setting does not work as intended.
    Fails,
    /// The invalid value is interpreted as the one given here.
    ReadAs(String),
    Ignored,
    /// The sidecar may fail to start, depending on things that the check cannot see, such as the node's DNS.
    MayFail,
}

impl Effect {
    /// Value of the metric label `effect`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Bare => "bare",
            Self::Refused => "refused",
            Self::Exits => "exits",
            Self::Hangs => "hangs",
            Self::Fails => "fails",
            Self::ReadAs(_) => "read_as",
            Self::Ignored => "ignored",
            Self::MayFail => "may_fail",
        }
    }

    /// Whether the app ends up without a running sidecar: none is injected, the pod is rejected, or the sidecar exits.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Self::Bare | Self::Refused | Self::Exits)
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bare => f.write_str("no sidecar is injected"),
            Self::Refused => f.write_str("the API server refuses the pod"),
            Self::Exits => f.write_str("the sidecar exits at its start"),
            Self::Hangs => f.write_str("the pod ends only if the app calls /v1.0/shutdown"),
            Self::Fails => f.write_str("this does not work"),
            Self::ReadAs(value) => write!(f, "it is read as {value}"),
            Self::Ignored => f.write_str("it is ignored"),
            Self::MayFail => f.write_str("the sidecar may not start"),
        }
    }
}

impl fmt::Display for PodFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.place, self.problem, self.effect)
    }
}

impl PodFinding {
    pub fn new(place: impl Into<String>, problem: Problem, effect: Effect) -> Self {
        Self { place: place.into(), problem, effect }
    }
}

impl Problem {
    /// Value of the metric label `problem`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Malformed { .. } | Self::TooSmall { .. } => "malformed",
            Self::Missing { .. } => "missing",
            Self::Conflict { .. } => "conflict",
            Self::Unused { .. } => "unused",
            Self::Unknown { .. } => "unknown",
            Self::Retired { .. } => "retired",
            Self::Unlisted { .. } => "unlisted",
        }
    }

    pub fn malformed(found: &str, wanted: impl Into<String>) -> Self {
        Self::Malformed { found: quoted(found), wanted: wanted.into() }
    }
}

/// `text` in quotes, and truncated if it is long.
pub fn quoted(text: &str) -> String {
    format!("{:?}", shortened(text))
}

/// `text`, truncated if it is long.
pub fn shortened(text: &str) -> Cow<'_, str> {
    cut(text, MAX_SHOWN)
}

/// Truncates `text` to at most `max` characters. If it was longer, the last character of the result is an ellipsis.
pub fn cut(text: &str, max: usize) -> Cow<'_, str> {
    match text.char_indices().nth(max) {
        None => text.into(),
        Some(_) => text.chars().take(max - 1).chain(['…']).collect::<String>().into(),
    }
}

fn how_to_allow(entry: Option<&str>) -> String {
    match entry {
        Some(entry) => format!("add {entry} to the Helm value dapr_sidecar_injector.allowedServiceAccounts"),
        None => "only service accounts can be allowed: create the pod by a Deployment or another controller".to_owned(),
    }
}

fn did_you_mean(key: Option<&str>) -> String {
    key.map(|key| format!(" (did you mean {key}?)")).unwrap_or_default()
}
