//! Why sentry got no new issuer from an external authority.

use serde::{Deserialize, Serialize};

/// Max length of a failure message, in characters. It must fit into a Kubernetes Event, and parts of it come from
/// another server.
const MAX_CHARS: usize = 600;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The authority is down, sealed or slow.
    Unavailable,
    /// The authority rejects sentry's login, or refuses to sign the request.
    Refused,
    /// Nobody has approved the CertificateRequest yet.
    Unapproved,
    /// An approver has denied the CertificateRequest.
    Denied,
    /// The authority's answer is not a usable issuer below one of the roots in `--external-trust-anchors`.
    WrongChain,
    /// The new issuer is below a new root that the old issuer cannot cross-sign, so sidecars that trust only the old
    /// root would refuse its certificates.
    Unbridgeable,
    /// The switch to the new root has to wait until another root rotation has ended.
    RotationInProgress,
    /// An internal error of sentry, or an unknown cause that a later release has stored.
    #[serde(other)]
    Failed,
}

impl Cause {
    pub const ALL: [Self; 8] = [
        Self::Unavailable,
        Self::Refused,
        Self::Unapproved,
        Self::Denied,
        Self::WrongChain,
        Self::Unbridgeable,
        Self::RotationInProgress,
        Self::Failed,
    ];

    /// Value of the label `reason` of the metric `dapr_sentry_issuer_problem`.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Unavailable => "unavailable",
            Self::Refused => "refused",
            Self::Unapproved => "unapproved",
            Self::Denied => "denied",
            Self::WrongChain => "wrong_chain",
            Self::Unbridgeable => "unbridgeable",
            Self::RotationInProgress => "rotation_in_progress",
            Self::Failed => "failed",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub cause: Cause,
    message: String,
}

impl Failure {
    /// Creates a failure. The message is collapsed to a single line, and truncated to `MAX_CHARS`.
    pub fn new(cause: Cause, message: impl std::fmt::Display) -> Self {
        let message = message.to_string();
        let words = message.split(|letter: char| letter.is_whitespace() || letter.is_control());
        let line = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
        Self { cause, message: line.chars().take(MAX_CHARS).collect() }
    }

    pub fn unusable(why: impl std::fmt::Display) -> Self {
        Self::new(Cause::WrongChain, format!("the authority's answer cannot be used: {why}"))
    }

    /// The failure for a CA migration that would cause an outage of running sidecars, with advice on how to force it.
    pub fn unbridgeable(why: impl std::fmt::Display) -> Self {
        let advice = "To move anyway, set dapr_sentry.externalIssuer.allowOutage, and then restart all applications";
        Self::new(
            Cause::Unbridgeable,
            format!("a move to the new root would cut off running sidecars, {why}. {advice}"),
        )
    }
}
