//! Classifies failed requests to the Kubernetes API server by how an informer must react to them.

use std::time::Duration;

/// Maximum length of an error text, in characters. Longer ones are truncated, because a proxy may answer with a whole
/// web page.
const TEXT_LIMIT: usize = 300;

/// Why a list or watch failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    pub(crate) text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The `resourceVersion`, or the continue token of a paged list, is too old (status 410).
    Expired,
    /// The resource was not found.
    NotFound,
    /// Permission is missing, or the resource does not support the verb.
    Forbidden,
    /// The server is overloaded or unavailable (status 429 or 503), and may have named a time to wait.
    Overloaded { retry_after: Duration },
    /// Any other response, for example status 500.
    Unexpected,
    /// No response, or an incomplete one.
    NoResponse,
}

impl Failure {
    pub(crate) fn new(kind: FailureKind, text: impl Into<String>) -> Self {
        let mut text = text.into();
        if let Some((end, _)) = text.char_indices().nth(TEXT_LIMIT) {
            text.truncate(end);
            text.push('…');
        }
        Self { kind, text }
    }

    pub(crate) fn no_answer_within(limit: Duration) -> Self {
        Self::new(FailureKind::NoResponse, format!("no answer within {} s", limit.as_secs()))
    }
}

impl From<&kube::core::Status> for Failure {
    fn from(status: &kube::core::Status) -> Self {
        let kind = match status.code {
            410 => FailureKind::Expired,
            404 => FailureKind::NotFound,
            403 | 405 => FailureKind::Forbidden,
            429 | 503 => {
                let seconds = status.details.as_ref().map_or(0, |details| details.retry_after_seconds);
                FailureKind::Overloaded { retry_after: Duration::from_secs(seconds.into()) }
            }
            _ => FailureKind::Unexpected,
        };
        Self::new(kind, format!("{} (status {})", status.message, status.code))
    }
}

impl From<kube::Error> for Failure {
    fn from(error: kube::Error) -> Self {
        let kind = match &error {
            kube::Error::Api(status) => return Self::from(status.as_ref()),
            kube::Error::HyperError(_) | kube::Error::Service(_) | kube::Error::ReadEvents(_) => {
                FailureKind::NoResponse
            }
            _ => FailureKind::Unexpected,
        };
        Self::new(kind, runtime::error_chain(&error))
    }
}

/// Whether `status` is the API server's own answer that the object `name` does not exist. A 404 from a proxy, or for a
/// resource type that is not served, names no object and so does not count.
#[must_use]
pub fn is_missing(status: &kube::core::Status, name: &str) -> bool {
    status.code == 404 && status.details.as_ref().is_some_and(|details| details.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_answer_is_cut() {
        let status = kube::core::Status::failure(&"é".repeat(10_000), "").with_code(502);
        let failure = Failure::from(kube::Error::Api(status.boxed()));
        assert_eq!(failure.kind, FailureKind::Unexpected);
        assert_eq!(failure.text.chars().count(), TEXT_LIMIT + 1);
    }
}
