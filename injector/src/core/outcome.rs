//! The result of a pod's admission review: whether the pod gets a sidecar, and if not, why.

use std::collections::BTreeMap;

use super::app_id::BadAppId;
use super::controller::KIND_NAMES;
use super::size::TooLarge;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Injected,
    /// The pod already has a container `daprd`.
    HasSidecar,
    NotAPod,
    /// The pod does not ask for a sidecar with `dapr.io/enabled`.
    NotAsked,
    /// `dapr.io/enabled` has a value such as `yes` instead of `true`.
    AlmostAsked,
    /// The user who creates the pod is not allowed to have sidecars injected. The pod is admitted without one.
    Unlisted {
        /// The user's name in quotes, truncated if it is long.
        username: String,
    },
    Denied(Denial),
}

impl Outcome {
    /// The [label values](Self::name) of all outcomes in which a pod asked for a sidecar and got none. The metric's
    /// series for them are created at the start, so that alerts see their first increase.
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

    /// Values of the metric labels `outcome` and `reason`. The audit log uses them too.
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

    /// The annotation for the API server's audit log; empty if the review concerns no injection.
    ///
    /// It is also empty for a pod that already has its sidecar. That is usually a reinvocation after another webhook
    /// has changed the pod, and the API server logs a warning if the annotation differs from that of the first call.
    pub fn audit(&self) -> BTreeMap<&'static str, String> {
        let text = match self.name() {
            ("not_a_pod" | "not_asked" | "has_sidecar", _) => return BTreeMap::new(),
            (outcome, "") => outcome.to_owned(),
            (outcome, reason) => format!("{outcome}: {reason}"),
        };
        BTreeMap::from([("sidecar", text)])
    }
}

/// Why a pod is rejected. The messages follow those of upstream's injector, where it has one.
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
    /// The pod asks for the containers of Components, but its controller could not be verified. The message is the same
    /// for every cause, so that it does not reveal which controllers exist.
    #[error(
        "pluggable components cannot be injected: the pod's controller owner could not be verified; with \
         dapr.io/inject-pluggable-components, metadata.ownerReferences must name a {KIND_NAMES} that the injector can \
         read"
    )]
    UnverifiedOwner,
    /// The pod would get the default of `dapr.io/env`, but the lookup of its controller has failed or is not done yet.
    #[error(
        "the default of dapr.io/env cannot be applied: the pod's controller owner could not be verified; the \
         injector's log tells why"
    )]
    FailedLookup,
    /// The pod needs a large patch, of at most `patch` bytes, and the review has no permit to build one.
    #[error("the injector is busy with other large patches, and the pod needs one of up to {patch} bytes; try again")]
    Busy { patch: usize },
    /// The app id is invalid.
    #[error(transparent)]
    AppId(#[from] BadAppId),
}

impl Denial {
    /// Value of the metric label `reason`. Each must also be listed in [`Outcome::WITHOUT_SIDECAR`].
    fn name(&self) -> &'static str {
        match self {
            Self::Undecodable(_) => "undecodable",
            Self::NoRequest => "no_request",
            Self::Object(_) => "unreadable_pod",
            Self::TooLarge(_) => "too_large",
            Self::NoTrustAnchors => "no_trust_anchors",
            Self::UnknownComponents { .. } => "unknown_components",
            Self::UnverifiedOwner | Self::FailedLookup => "unverified_owner",
            Self::Busy { .. } => "busy",
            Self::AppId(_) => "app_id",
        }
    }

    /// Whether the control plane caused the refusal, not the pod.
    pub fn is_ours(&self) -> bool {
        matches!(self, Self::NoTrustAnchors | Self::UnknownComponents { .. } | Self::FailedLookup | Self::Busy { .. })
    }
}
