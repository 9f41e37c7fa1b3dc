//! Selects the token validator that a certificate request names, and authenticates the caller with it.
//!
//! An invalid token or identity is refused at once. The validators retry temporary errors within the call until its
//! deadline, and then report them as unavailability, never as a refusal.

mod error;
pub mod jwks;
pub mod kubernetes;

use proto::sentry::v1::sign_certificate_request::TokenValidator;

use crate::call_context::CallContext;
use crate::core::issuance::approval::Caller;
use crate::core::issuance::identity_request::IdentityRequest;
pub use error::AuthError;
use jwks::JwksValidator;
use kubernetes::KubernetesValidator;

#[derive(Debug, Default)]
pub struct Validators {
    /// Checks service account tokens with a TokenReview. If enabled, it handles requests that name no validator.
    pub kubernetes: Option<KubernetesValidator>,
    /// Verifies tokens with a JSON Web Key Set. It handles only requests that name it.
    pub jwks: Option<JwksValidator>,
    /// Whether the `insecure` validator is enabled, which grants any well-formed identity without a token. It then
    /// handles requests that name no validator.
    pub insecure: bool,
}

impl Validators {
    /// The name, for logs and metrics, of the validator that handles a request with this `token_validator` field;
    /// `none` if no enabled one does.
    pub fn name(&self, validator: i32) -> &'static str {
        match self.resolve(validator) {
            Ok(TokenValidator::Kubernetes) => "kubernetes",
            Ok(TokenValidator::Jwks) => "jwks",
            Ok(TokenValidator::Insecure) => "insecure",
            Ok(TokenValidator::Unknown) | Err(_) => "none",
        }
    }

    fn resolve(&self, validator: i32) -> Result<TokenValidator, AuthError> {
        let validator = TokenValidator::try_from(validator).map_err(|_| AuthError::NotEnabled)?;
        let enabled = match validator {
            TokenValidator::Unknown if self.kubernetes.is_some() => return Ok(TokenValidator::Kubernetes),
            TokenValidator::Unknown if self.insecure => return Ok(TokenValidator::Insecure),
            TokenValidator::Unknown => return Err(AuthError::MustSpecify),
            TokenValidator::Kubernetes => self.kubernetes.is_some(),
            TokenValidator::Jwks => self.jwks.is_some(),
            TokenValidator::Insecure => self.insecure,
        };
        if enabled { Ok(validator) } else { Err(AuthError::NotEnabled) }
    }

    pub async fn authenticate(
        &self,
        validator: i32,
        requested: &IdentityRequest<'_>,
        token: &str,
        context: CallContext,
    ) -> Result<Caller, AuthError> {
        match (self.resolve(validator)?, &self.kubernetes, &self.jwks) {
            (TokenValidator::Kubernetes, Some(kubernetes), _) => {
                kubernetes.authenticate(requested, token, context).await
            }
            (TokenValidator::Jwks, _, Some(jwks)) => jwks.authenticate(requested, token, context).await,
            (TokenValidator::Insecure, _, _) => Ok(Caller::in_trust_domain(requested.check()?)),
            _ => Err(AuthError::NotEnabled),
        }
    }
}
