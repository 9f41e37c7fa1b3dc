//! Why a caller is not authenticated.

use crate::core::issuance::refusal::Refusal;

#[derive(Debug, thiserror::Error)]
pub enum AuthError {
    /// The request names no validator, and there is no default.
    #[error("a validator name must be specified in this environment")]
    MustSpecify,
    #[error("the requested validator is not enabled")]
    NotEnabled,
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Temporary errors kept sentry from checking the token before the call's deadline. The caller may retry.
    #[error("{0}")]
    Unavailable(String),
}
