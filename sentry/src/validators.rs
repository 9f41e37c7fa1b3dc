//! The enabled validators, and their results.
//!
//! A refused caller gets its refusal at once. Temporary errors are retried within the call until its deadline, and
//! are never reported as a refusal.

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
    /// The default if it is enabled.
    pub kubernetes: Option<KubernetesValidator>,
    /// Never the default.
    pub jwks: Option<JwksValidator>,
    /// Accepts every request. The default if it is enabled.
    pub insecure: bool,
}

impl Validators {
    /// Name for logs and metrics of the validator that handles this request.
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
