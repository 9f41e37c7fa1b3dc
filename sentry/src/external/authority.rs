//! What sentry needs of an external authority.

use crate::core::external::issuer_failure::Failure;
use crate::core::keys::PublicKey;

/// A certificate authority outside of sentry.
#[tonic::async_trait]
pub trait Authority: Send + Sync {
    /// Has a CA certificate signed. Until a call returns a chain, the next one has a request for the same key, unless the
    /// user asks for a renewal. A failure must contain no secret.
    async fn sign(&self, request: &Request) -> Result<Answer, Failure>;
}

#[derive(Debug)]
pub enum Answer {
    /// The PEM of the certificate, and of those above it.
    Chain(String),
    /// The certificate begins after [`Request::valid_since`]. The authority keeps it for a later call.
    TooFresh { chain: String, by_secs: i64 },
}

#[derive(Debug)]
pub struct Request {
    /// In PEM.
    pub csr: String,
    pub key: PublicKey,
    /// When the certificate should have begun, so that peers whose clocks are behind accept it.
    pub valid_since: i64,
    /// As the user wrote it, because a policy may compare the text.
    pub lifetime: String,
}
