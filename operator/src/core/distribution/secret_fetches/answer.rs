//! Classifies the API server's answer to a request for a Secret: found, missing, refused, or to be retried.

use std::time::Duration;

use crate::core::distribution::secret_index::SecretData;
use crate::core::encoding::object::ObjectKey;

/// The raw result of a request for a Secret.
#[derive(Clone, PartialEq, Eq)]
pub enum Answer {
    Object {
        namespace: String,
        name: String,
        /// The Secret's `resourceVersion`.
        version: String,
        data: SecretData,
    },
    /// The API server returned an error.
    Status {
        /// HTTP status.
        code: u16,
        text: String,
        retry_after: Duration,
    },
    /// The request was not sent, because it could not be built or no sidecar may get this Secret. Contains the reason.
    Unsendable(String),
    /// There was no answer, or one that says nothing about the Secret. Contains the error's text.
    Unanswered(String),
}

/// The outcome of a request, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FetchOutcome {
    Found,
    Missing,
    /// The request was rejected, for example for lack of permission or an invalid name.
    Refused,
    /// No usable answer; the request is repeated.
    Failed,
}

/// What an [`Answer`] means for the Secret.
pub enum Verdict {
    Found {
        data: SecretData,
        version: String,
    },
    Missing,
    /// The request was rejected, for example for lack of permission or an invalid name. Contains the reason.
    Refused(String),
    Retry {
        /// The delay that the server asked for before the retry, or zero if it asked for none.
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
            // These errors are transient: the token gets renewed, or the API server recovers.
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
