//! Requests an SVID (a certificate for this service) from sentry, each time with a new key and on a new connection.
//!
//! Connecting is retried until it succeeds, because sentry may start later than this service. The token is sent only to
//! a server that has proved to be sentry. The request itself is retried a few times after a transient error, but not
//! after its own timeout.

use std::sync::Arc;
use std::time::Duration;

use proto::sentry::v1::SignCertificateRequest;
use proto::sentry::v1::ca_client::CaClient;
use rustls::ClientConfig;
use rustls_pki_types::UnixTime;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::client::{self, AddressError, Connector};
use crate::{ChainError, SpiffeId, Svid, SvidError, TrustAnchors};

use super::csr::{self, Request};
use super::{TokenError, WorkloadOptions};

/// Timeout of one `SignCertificate` call.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const ATTEMPTS: u32 = 5;
/// Backoff between calls. It grows linearly (50 ms, 100 ms, ...), with a jitter of 10 %.
const BACKOFF: Duration = Duration::from_millis(50);
/// Initial and max backoff between connection attempts. It doubles after each failure.
const DIAL_BACKOFF: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));

/// Why a request for an SVID failed.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The token is unreadable.
    #[error("failed to obtain the sentry token: {0}")]
    Token(#[from] TokenError),
    /// Creating the key or the CSR failed.
    #[error("failed to create the certificate signing request: {reason}")]
    Csr {
        /// Error of `rcgen`, which creates both.
        reason: String,
    },
    /// Sentry's address is invalid.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// Sentry was not reached, or did not answer.
    #[error("sentry did not answer in time")]
    Late,
    /// The call failed with a gRPC status: sentry refused the request, or the connection broke.
    #[error("error from sentry SignCertificate: {}: {}", .0.code(), .0.message())]
    Refused(Box<Status>),
    /// The signed certificate is unusable.
    #[error("sentry returned an unusable certificate: {0}")]
    Svid(#[from] SvidError),
    /// The signed certificate has a different identity from the requested one.
    #[error("sentry returned a certificate for {found} instead of {expected}")]
    OtherIdentity {
        /// The requested SPIFFE ID. Its trust domain is `<any>` if none was requested.
        expected: String,
        /// The identity in the certificate.
        found: SpiffeId,
    },
    /// No peer with the current trust anchors would accept the certificate.
    #[error("sentry returned a certificate that does not verify: {0}")]
    Unverified(#[from] ChainError),
}

impl FetchError {
    /// Whether the error is temporary, so that the same request may succeed later.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Refused(status) => is_retryable(status),
            // Another replica of sentry, or newer trust anchors, may solve this.
            Self::Unverified(_) | Self::Late => true,
            _ => false,
        }
    }
}

impl WorkloadOptions {
    /// Checks that `svid` has the requested identity and that `anchors` verify it.
    pub(super) fn verify(&self, svid: &Svid, anchors: Option<&TrustAnchors>) -> Result<(), FetchError> {
        let id = svid.id();
        let has_domain = self.requested_trust_domain().is_none_or(|domain| domain == id.trust_domain());
        if !has_domain || *id.namespace() != self.namespace || *id.app_id() != self.app_id {
            let domain = self.requested_trust_domain().map_or_else(|| "<any>".to_owned(), ToString::to_string);
            let expected = format!("spiffe://{domain}/ns/{}/{}", self.namespace, self.app_id);
            return Err(FetchError::OtherIdentity { expected, found: id.clone() });
        }
        if let Some(anchors) = anchors {
            anchors.verify(svid.chain(), UnixTime::now())?;
        }
        Ok(())
    }
}

/// Whether a call that failed with this status is worth retrying. Any status that has a source error counts, whatever
/// its code: it comes from a broken connection and not from sentry, and tonic uses several codes for that.
fn is_retryable(status: &Status) -> bool {
    let is_temporary = matches!(status.code(), Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded);
    is_temporary || std::error::Error::source(status).is_some()
}

/// Requests an SVID. Waits while sentry is unreachable.
pub(super) async fn fetch(options: &WorkloadOptions, tls: &Arc<ClientConfig>) -> Result<Svid, FetchError> {
    let channel = dial(&options.sentry_address, tls).await?;
    let kind = options.key;
    let Request { key, csr_pem } = tokio::task::spawn_blocking(move || csr::new_request(kind))
        .await
        .map_err(|error| csr_error(&error))?
        .map_err(|error| csr_error(&error))?;
    let request = request(options, csr_pem).await?;
    let chain = call(channel, request).await?;
    Ok(Svid::from_pem(&chain, key)?)
}

fn csr_error(error: &dyn std::error::Error) -> FetchError {
    FetchError::Csr { reason: error.to_string() }
}

async fn request(options: &WorkloadOptions, csr_pem: String) -> Result<SignCertificateRequest, TokenError> {
    let (token, validator) = options.token.read().await?;
    Ok(SignCertificateRequest {
        id: options.app_id.to_string(),
        token,
        trust_domain: options.requested_trust_domain().map(ToString::to_string).unwrap_or_default(),
        namespace: options.namespace.to_string(),
        certificate_signing_request: csr_pem.into_bytes(),
        token_validator: validator.wire(),
        jwt_audiences: Vec::new(),
    })
}

/// Connects to sentry, and retries with backoff until that succeeds. Fails only if the address is invalid.
async fn dial(address: &str, tls: &Arc<ClientConfig>) -> Result<Channel, AddressError> {
    let endpoint = client::endpoint(address)?;
    let (mut wait, longest) = DIAL_BACKOFF;
    loop {
        let connector = Connector::new(Some(Arc::clone(tls)));
        match endpoint.connect_with_connector(connector).await {
            Ok(channel) => return Ok(channel),
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, address, "waiting for a connection to sentry");
            }
        }
        // Poll, because no event signals that sentry has started.
        sleep(jittered(wait)).await;
        wait = (wait * 2).min(longest);
    }
}

/// Calls `SignCertificate` up to `ATTEMPTS` times, and returns the certificate chain in PEM.
async fn call(channel: Channel, request: SignCertificateRequest) -> Result<Vec<u8>, FetchError> {
    let mut client = CaClient::new(channel);
    let mut tried = 0;
    loop {
        tried += 1;
        // A timeout is not retried here: the next fetch opens a new connection, which may reach another replica.
        let answer = timeout(ATTEMPT_TIMEOUT, client.sign_certificate(request.clone())).await;
        match answer.map_err(|_elapsed| FetchError::Late)? {
            Ok(response) => return Ok(response.into_inner().workload_certificate),
            Err(status) if tried < ATTEMPTS && is_retryable(&status) => {
                tracing::debug!(code = %status.code(), error = status.message(), tried, "call failed, trying again");
                // The jitter keeps clients that were refused together from retrying together.
                sleep(jittered(BACKOFF * tried)).await;
            }
            Err(status) => return Err(FetchError::Refused(Box::new(status))),
        }
    }
}

/// Adds a random jitter of up to 10 % to `wait`, in either direction.
fn jittered(wait: Duration) -> Duration {
    wait.mul_f64(rand::random_range(0.9..=1.1))
}
