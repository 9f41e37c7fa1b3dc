//! Signs the certificate and the tokens of an approved caller.
//!
//! An Ed25519 or ECDSA signature takes about 30 µs, so such a certificate is signed directly in the async task. RSA
//! takes twenty times longer, and a request with JWTs may need 19 signatures. So if the issuer has an RSA key or JWTs
//! are enabled, signing runs on blocking threads, with at most one call per client address at a time, unless that
//! address is that of a proxy in sentry's own pod.

use std::collections::HashMap;
use std::sync::Arc;

use client_limits::{Bounds, FairSemaphore};
use identity::SpiffeId;

use crate::call_context::CallContext;
use crate::clock::unix_now;
use crate::config::JwtConfig;
use crate::core::issuance::approval::Approved;
use crate::core::keys::KeyType;
use crate::core::tokens::jwks::{JwtBundle, default_key_id};
use crate::core::tokens::jwt::{self, Token};
use crate::crypto::{self, CryptoError};
use crate::issuer::{Issued, Issuer};
use crate::status::SignError;

pub struct CredentialSigner {
    signer: Arc<Signer>,
    permits: FairSemaphore,
}

/// The state that signing needs, which is shared with the blocking threads.
struct Signer {
    issuer: Arc<Issuer>,
    jwt: Option<JwtConfig>,
}

#[derive(Debug)]
pub struct Credentials {
    pub certificate: Issued,
    /// The caller's JWT-SVIDs; `None` if sentry issues none.
    pub tokens: Option<Tokens>,
}

#[derive(Debug)]
pub struct Tokens {
    /// Token with all audiences.
    pub all: String,
    /// One token for each audience.
    pub per_audience: HashMap<String, String>,
}

impl CredentialSigner {
    pub fn new(issuer: Arc<Issuer>, jwt: Option<JwtConfig>) -> Self {
        // Sign on at most half of the cores, rounded up, so that the others stay free for everything else.
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let permits = FairSemaphore::new(Bounds { total: cores.div_ceil(2), per_address: 1 });
        Self { signer: Arc::new(Signer { issuer, jwt }), permits }
    }

    /// Signs the approved certificate and, if JWTs are enabled, the tokens for the requested `audiences`. Fails with
    /// `Overload` if it gets no permit for a blocking thread before the call's deadline.
    pub async fn sign(
        &self,
        approved: Approved,
        audiences: &[String],
        context: CallContext,
    ) -> Result<Credentials, SignError> {
        if !self.signer.takes_long() {
            return self.signer.sign(&approved, audiences);
        }
        let permit = tokio::time::timeout_at(context.deadline, self.permits.acquire(context.address)).await;
        let permit = permit.map_err(|_elapsed| SignError::Overload)?;
        let (signer, audiences) = (Arc::clone(&self.signer), audiences.to_vec());
        let signed = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            signer.sign(&approved, &audiences)
        });
        signed.await?
    }
}

impl Signer {
    /// Whether signing is slow enough to need a blocking thread.
    fn takes_long(&self) -> bool {
        self.jwt.is_some() || self.issuer.bundle().x509.key().public().key_type() == KeyType::Rsa
    }

    fn sign(&self, approved: &Approved, wanted: &[String]) -> Result<Credentials, SignError> {
        let trust_domain = approved.id().trust_domain().as_str();
        let Some(config) = &self.jwt else {
            return Ok(Credentials { certificate: self.issuer.issue(approved)?, tokens: None });
        };
        let audiences = jwt::audiences(trust_domain, wanted)?;
        let certificate = self.issuer.issue(approved)?;
        let key = certificate.bundle.jwt.as_ref();
        let tokens = key.map(|key| self.tokens(config, key, approved.id(), audiences)).transpose()?;
        Ok(Credentials { certificate, tokens })
    }

    fn tokens(
        &self,
        config: &JwtConfig,
        key: &JwtBundle,
        id: &SpiffeId,
        audiences: Vec<String>,
    ) -> Result<Tokens, SignError> {
        let key_id = config.key_id.clone().unwrap_or_else(|| default_key_id(key.key.public()));
        let token = |audiences: &[String]| -> Result<String, CryptoError> {
            let token = Token {
                id,
                audiences,
                issuer: config.issuer.as_deref(),
                issued_at: unix_now(),
                skew: i64::try_from(self.issuer.lifetimes().skew().as_secs()).unwrap_or(0),
                ttl: config.ttl,
                token_id: crypto::serial()?,
            };
            let input = jwt::signing_input(config.algorithm, &key_id, &token);
            let signature = crypto::sign_jws(&key.key, config.algorithm, input.as_bytes())?;
            Ok(jwt::compact(&input, &signature))
        };
        let all = token(&audiences).map_err(SignError::Jwt)?;
        let mut per_audience = HashMap::with_capacity(audiences.len());
        for audience in audiences {
            let signed = token(std::slice::from_ref(&audience))
                .map_err(|source| SignError::AudienceJwt { audience: audience.clone(), source })?;
            per_audience.insert(audience, signed);
        }
        Ok(Tokens { all, per_audience })
    }
}
