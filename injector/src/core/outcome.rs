//! Whether a pod gets a sidecar, or why not.

use std::collections::BTreeMap;

use super::app_id::BadAppId;
use super::controller::KIND_NAMES;
use super::size::TooLarge;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Injected,
    HasSidecar,
    NotAPod,
    NotAsked,
    /// `dapr.io/enabled` has a value such as `yes` instead of `true`.
    AlmostAsked,
    /// The user is not allowed to have sidecars injected.
    Unlisted {
        /// The name in quotes, truncated if it is long.
        username: String,
    },
    Denied(Denial),
}

impl Outcome {
    /// The [names](Self::name) of all outcomes for a pod that asked for a sidecar and got none.
    pub const WITHOUT_SIDECAR: [(&'static str, &'static str); 11] = [
        ("almost_asked", ""),
        ("unlisted", ""),
        ("denied", "undecodable"),
        ("denied", "no_request"),
        ("denied", "unreadable_pod"),
        ("denied", "too_large"),
        ("denied", "no_trust_anchors"),
        ("denied", "unknown_components"),
        ("denied", "unverified_owner"),
        ("denied", "busy"),
        ("denied", "app_id"),
    ];

    /// Values of the labels `outcome` and `reason`, also used in the audit log.
    pub fn name(&self) -> (&'static str, &'static str) {
        match self {
            Self::Injected => ("injected", ""),
            Self::HasSidecar => ("has_sidecar", ""),
            Self::NotAPod => ("not_a_pod", ""),
            Self::NotAsked => ("not_asked", ""),
            Self::AlmostAsked => ("almost_asked", ""),
            Self::Unlisted { .. } => ("unlisted", ""),
            Self::Denied(denial) => ("denied", denial.name()),
        }
    }

    /// Entry for the audit log of the API server. A pod with a sidecar has none: usually the API server calls the injector
    /// again after another webhook, and it logs a warning for each entry that differs from the one before.
    pub fn audit(&self) -> BTreeMap<&'static str, String> {
        let text = match self.name() {
            ("not_a_pod" | "not_asked" | "has_sidecar", _) => return BTreeMap::new(),
            (outcome, "") => outcome.to_owned(),
            (outcome, reason) => format!("{outcome}: {reason}"),
        };
        BTreeMap::from([("sidecar", text)])
    }
}

/// Why a request is refused. The texts are upstream's, where upstream has one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("could not decode the admission review: {0}")]
    Undecodable(String),
    #[error("the admission review has no request")]
    NoRequest,
    /// The pod is missing or invalid.
    #[error("could not unmarshal raw object: {0}")]
    Object(String),
    #[error("the pod has {0}")]
    TooLarge(#[from] TooLarge),
    #[error("trust anchors are not available yet")]
    NoTrustAnchors,
    /// The pod needs the Components of its namespace, but they are unknown. The name is quoted.
    #[error("error when fetching components: the API server did not list those of namespace {namespace}")]
    UnknownComponents { namespace: String },
    /// It has the same text for every cause, so that it tells nobody which controllers exist.
    #[error(
        "pluggable components cannot be injected: the pod's controller owner could not be verified; with \
         dapr.io/inject-pluggable-components, metadata.ownerReferences must name a {KIND_NAMES} that the injector can \
         read"
    )]
    UnverifiedOwner,
    #[error("the injector is busy with other large patches, and the pod needs one of up to {patch} bytes; try again")]
    Busy { patch: usize },
    /// The app id is invalid.
    #[error(transparent)]
    AppId(#[from] BadAppId),
}

impl Denial {
    /// Value of the label `reason`. [`Outcome::WITHOUT_SIDECAR`] must have each.
    fn name(&self) -> &'static str {
        match self {
            Self::Undecodable(_) => "undecodable",
            Self::NoRequest => "no_request",
            Self::Object(_) => "unreadable_pod",
            Self::TooLarge(_) => "too_large",
            Self::NoTrustAnchors => "no_trust_anchors",
            Self::UnknownComponents { .. } => "unknown_components",
            Self::UnverifiedOwner => "unverified_owner",
            Self::Busy { .. } => "busy",
            Self::AppId(_) => "app_id",
        }
    }

    /// Whether the control plane caused the refusal, not the pod.
    pub fn is_ours(&self) -> bool {
        matches!(self, Self::NoTrustAnchors | Self::UnknownComponents { .. } | Self::Busy { .. })
    }
}
