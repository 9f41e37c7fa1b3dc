//! The interface to an external authority, such as OpenBao or cert-manager, that signs sentry's issuer certificate.

use crate::core::authority::issuer_failure::Failure;
use crate::core::keys::PublicKey;

/// A certificate authority outside of sentry.
#[tonic::async_trait]
pub trait Authority: Send + Sync {
    /// Asks the authority to sign a CA certificate.
    ///
    /// Retries use the same key until sentry has stored an issuer, unless the user gives the command `renew`. So an
    /// implementation may resume an earlier request. A failure's message must contain no secret, because it appears in
    /// logs and Events.
    async fn sign(&self, request: &Request) -> Result<Answer, Failure>;
}

#[derive(Debug)]
pub enum Answer {
    /// The PEM of the signed certificate, and of the CAs above it.
    Chain(String),
    /// The certificate is signed, but its NotBefore is `by_secs` seconds after [`Request::valid_since`], so it must not
    /// be used yet. The authority keeps it for a later call.
    TooFresh { chain: String, by_secs: i64 },
}

#[derive(Debug)]
pub struct Request {
    /// The certificate signing request in PEM.
    pub csr: String,
    pub key: PublicKey,
    /// The latest acceptable NotBefore, in Unix seconds. It lies in the past, so that peers whose clocks are behind
    /// accept the certificate.
    pub valid_since: i64,
    /// The requested lifetime, such as `2160h`. It is spelled as the user wrote it, because a policy may compare the
    /// text.
    pub lifetime: String,
}
