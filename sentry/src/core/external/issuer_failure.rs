//! Why sentry got no new issuer from an external authority.

use serde::{Deserialize, Serialize};

/// Longest message. It must fit into an Event, and parts of it come from another server.
const MAX_CHARS: usize = 600;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The authority is down, sealed or slow.
    Unavailable,
    /// It does not let sentry log in, or does not sign what sentry asks for.
    Refused,
    /// Nobody has approved the CertificateRequest yet.
    Unapproved,
    /// An approver has denied it.
    Denied,
    /// Its answer is no usable issuer below a pinned root.
    WrongChain,
    /// Sidecars with the old root would not accept certificates below the new one.
    Unbridgeable,
    RotationInProgress,
    /// A fault of sentry, or a cause of a later release.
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

    /// Value of the label `reason`.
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
    /// The message becomes one short line.
    pub fn new(cause: Cause, message: impl std::fmt::Display) -> Self {
        let message = message.to_string();
        let words = message.split(|letter: char| letter.is_whitespace() || letter.is_control());
        let line = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
        Self { cause, message: line.chars().take(MAX_CHARS).collect() }
    }

    pub fn unusable(why: impl std::fmt::Display) -> Self {
        Self::new(Cause::WrongChain, format!("the authority's answer cannot be used: {why}"))
    }

    pub fn unbridgeable(why: impl std::fmt::Display) -> Self {
        let advice = "dapr_sentry.externalIssuer.allowOutage moves anyway, and all applications must then restart";
        Self::new(
            Cause::Unbridgeable,
            format!("a move to the new root would cut off running sidecars, {why}. {advice}"),
        )
    }
}
