//! The answers to requests for Secrets, and what follows from them.

use std::time::Duration;

use crate::core::distribution::secret_index::SecretData;
use crate::core::encoding::object::ObjectKey;

/// The result of a request.
#[derive(Clone, PartialEq, Eq)]
pub enum Answer {
    Object {
        namespace: String,
        name: String,
        version: String,
        data: SecretData,
    },
    Status {
        /// HTTP status.
        code: u16,
        text: String,
        retry_after: Duration,
    },
    /// The request could not be built.
    Unsendable(String),
    /// No answer, or one that says nothing about the Secret.
    Unanswered(String),
}

/// The outcome of a request, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FetchOutcome {
    Found,
    Missing,
    /// Not allowed, or no valid name.
    Refused,
    /// No usable answer; the request is repeated.
    Failed,
}

pub enum Verdict {
    Found {
        data: SecretData,
        version: String,
    },
    Missing,
    /// Not allowed, or no valid name. With the reason.
    Refused(String),
    Retry {
        /// Shortest pause, as the server requests it.
        after: Duration,
        reason: String,
    },
}

impl Verdict {
    pub fn of(secret: &ObjectKey, answer: Answer) -> Self {
        match answer {
            Answer::Object { namespace, name, .. } if namespace != secret.namespace.as_str() || name != secret.name => {
                Self::Refused(format!("the API server answered with {namespace}/{name}"))
            }
            Answer::Object { version, data, .. } => Self::Found { data, version },
            Answer::Status { code: 404, .. } => Self::Missing,
            // These may pass: the token is renewed, the API server recovers.
            Answer::Status { code: 401 | 408 | 429, text, retry_after } => {
                Self::Retry { after: retry_after, reason: text }
            }
            Answer::Status { code: 400..=499, text, .. } | Answer::Unsendable(text) => Self::Refused(text),
            Answer::Status { text, retry_after, .. } => Self::Retry { after: retry_after, reason: text },
            Answer::Unanswered(text) => Self::Retry { after: Duration::ZERO, reason: text },
        }
    }

    pub const fn outcome(&self) -> FetchOutcome {
        match self {
            Self::Found { .. } => FetchOutcome::Found,
            Self::Missing => FetchOutcome::Missing,
            Self::Refused(_) => FetchOutcome::Refused,
            Self::Retry { .. } => FetchOutcome::Failed,
        }
    }
}
