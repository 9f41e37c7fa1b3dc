//! Maps errors to the gRPC status of the caller, and to the reason in the audit log.
//!
//! Codes and messages are those of upstream's sentry where clients depend on them
//! (docs/compatibility/sentry.md#order-of-the-checks). Further details come after upstream's message.

use tokio::task::JoinError;
use tonic::{Code, Status};

use crate::core::issuance::approval::ApproveError;
use crate::core::issuance::csr::CsrError;
use crate::core::tokens::jwt::AudienceError;
use crate::crypto::CryptoError;
use crate::issuer::IssueError;
use crate::validators::AuthError;

/// Max size of a status message in bytes. Some messages repeat parts of the request, and each stays in memory until its
/// client reads it.
const TEXT_LIMIT: usize = 1 << 10;

#[derive(Debug, thiserror::Error)]
pub enum SignError {
    #[error(transparent)]
    Auth(#[from] AuthError),
    #[error(transparent)]
    Approve(#[from] ApproveError),
    #[error(transparent)]
    Issue(#[from] IssueError),
    #[error(transparent)]
    Audiences(#[from] AudienceError),
    /// Too many signatures were in flight, and this request's could not start before the deadline.
    #[error("too many signing requests in flight, try again")]
    Overload,
    #[error("signing panicked")]
    Panicked,
    #[error("failed to generate JWT: {0}")]
    Jwt(CryptoError),
    #[error("failed to generate JWT for audience {audience}: {source}")]
    AudienceJwt { audience: String, source: CryptoError },
}

impl From<JoinError> for SignError {
    /// Converts the failure of a blocking signing task. Unless it panicked, it was cancelled because the process is
    /// shutting down, and the client should retry as after an overload.
    fn from(error: JoinError) -> Self {
        if error.is_panic() { Self::Panicked } else { Self::Overload }
    }
}

impl SignError {
    /// Value of `reason` in the audit log and the metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Auth(AuthError::MustSpecify | AuthError::NotEnabled) => "validator",
            Self::Auth(AuthError::Refused(refusal)) => refusal.reason(),
            Self::Auth(AuthError::Unavailable(_)) | Self::Overload => "unavailable",
            Self::Audiences(_) => "audiences",
            Self::Approve(ApproveError::Csr(_)) => "csr",
            Self::Approve(ApproveError::Name { .. }) => "name",
            Self::Issue(IssueError::Expiring(_)) => "issuer_expired",
            Self::Issue(IssueError::Clock(_)) => "clock",
            Self::Issue(IssueError::Crypto(_)) | Self::Panicked | Self::Jwt(_) | Self::AudienceJwt { .. } => "internal",
        }
    }

    fn code(&self) -> Code {
        match self {
            Self::Auth(AuthError::MustSpecify | AuthError::NotEnabled)
            | Self::Approve(ApproveError::Csr(
                CsrError::NotACsr | CsrError::Unreadable { .. } | CsrError::Signature(_),
            ))
            | Self::Audiences(_) => Code::InvalidArgument,
            Self::Auth(AuthError::Refused(_)) => Code::PermissionDenied,
            Self::Auth(AuthError::Unavailable(_)) | Self::Overload | Self::Issue(IssueError::Clock(_)) => {
                Code::Unavailable
            }
            Self::Issue(IssueError::Expiring(_)) => Code::FailedPrecondition,
            // Upstream notices an invalid name only when it signs, and so reports `Internal`.
            Self::Approve(ApproveError::Name { .. })
            | Self::Issue(IssueError::Crypto(_))
            | Self::Panicked
            | Self::Jwt(_)
            | Self::AudienceJwt { .. } => Code::Internal,
        }
    }
}

impl From<&SignError> for Status {
    fn from(error: &SignError) -> Self {
        let text = match error {
            SignError::Approve(ApproveError::Name { .. }) => format!("failed to sign certificate: {error}"),
            SignError::Issue(IssueError::Crypto(_)) | SignError::Panicked => {
                format!("failed to sign certificate: {error}: this is a fault of sentry, whose log has more")
            }
            SignError::Auth(_)
            | SignError::Approve(ApproveError::Csr(_))
            | SignError::Issue(IssueError::Expiring(_) | IssueError::Clock(_))
            | SignError::Audiences(_)
            | SignError::Overload
            | SignError::Jwt(_)
            | SignError::AudienceJwt { .. } => error.to_string(),
        };
        Self::new(error.code(), &text[..text.floor_char_boundary(TEXT_LIMIT)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crypto;

    #[tokio::test]
    async fn internal_errors_refer_to_the_log_of_sentry() {
        let panicked =
            tokio::task::spawn_blocking::<_, ()>(|| std::panic::resume_unwind(Box::new(()))).await.unwrap_err();
        let failed = crypto::sign_jws(&crypto::new_ed25519().unwrap(), "RS256".parse().unwrap(), b"").unwrap_err();
        for (error, reason) in [
            (SignError::from(panicked), "signing panicked"),
            (SignError::Issue(failed.into()), "the crypto library could not sign a token with a key of another kind"),
        ] {
            let status = Status::from(&error);
            let text = format!("failed to sign certificate: {reason}: this is a fault of sentry, whose log has more");
            assert_eq!((status.code(), status.message(), error.reason()), (Code::Internal, text.as_str(), "internal"));
        }
    }
}
