//! The TLS certificate of sentry's own gRPC server, which sentry signs with its issuer. It is renewed after half of its
//! lifetime, when the trust bundle changes, and if it is not valid yet because the clock was ahead when it was signed.
//! The next handshake uses the new one.

use std::sync::Arc;
use std::time::Duration;

use identity::{SpiffeId, Svid, SvidError};
use runtime::{BoxError, CancellationToken};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::clock::unix_now;
use crate::crypto::{self, CryptoError};
use crate::issuer::{IssueError, Issuer};
use crate::metrics::{Metrics, Reason};

/// Max time between two checks of whether the renewal is due. One long timer would not notice a jump of the wall clock.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// Min time between two checks, which prevents a busy loop with very short-lived certificates.
const LEAST_PAUSE: Duration = Duration::from_millis(500);
/// Pause after a failed renewal.
const RETRY_EVERY: Duration = Duration::from_secs(10);

/// Why sentry has no certificate.
#[derive(Debug, thiserror::Error)]
pub enum ServingError {
    #[error("sentry's own certificate was not signed")]
    Issue(#[from] IssueError),
    #[error(transparent)]
    Crypto(#[from] CryptoError),
    #[error("sentry's own certificate is no SVID")]
    Svid(#[from] SvidError),
}

pub struct ServingCertificate {
    issuer: Arc<Issuer>,
    id: SpiffeId,
    metrics: Metrics,
    svid_tx: watch::Sender<Option<Arc<Svid>>>,
}

impl ServingCertificate {
    /// Signs the first certificate.
    pub fn start(issuer: Arc<Issuer>, id: SpiffeId, metrics: Metrics) -> Result<Self, ServingError> {
        let certificate = Self { issuer, id, metrics, svid_tx: watch::Sender::new(None) };
        certificate.renew()?;
        Ok(certificate)
    }

    pub fn svid_rx(&self) -> identity::SvidRx {
        self.svid_tx.subscribe()
    }

    /// Renews the certificate. Fails instead if this machine's clock differs from the API server's by more than the
    /// allowed skew.
    fn check_clock_and_renew(&self) -> Result<(), ServingError> {
        self.issuer.check_clock().map_err(IssueError::from)?;
        self.renew()
    }

    fn renew(&self) -> Result<(), ServingError> {
        let svid = self.sign().inspect_err(|_| {
            self.metrics.serving_failed.get_or_create(&Reason { reason: "ca_error" }).inc();
        })?;
        self.svid_tx.send_replace(Some(Arc::new(svid)));
        Ok(())
    }

    fn sign(&self) -> Result<Svid, ServingError> {
        let key = crypto::new_ed25519()?;
        let issued = self.issuer.issue_own(&self.id, key.public())?;
        let chain = issued.chain_der().map(|der| CertificateDer::from(der.to_vec())).collect();
        let pkcs8 = key.to_pkcs8_der();
        Ok(Svid::try_new(chain, PrivateKeyDer::from(PrivatePkcs8KeyDer::from(pkcs8)))?)
    }

    /// Seconds until the next renewal.
    fn due_in(&self) -> u64 {
        let svid = self.svid_tx.borrow();
        svid.as_ref().map_or(0, |svid| due_in(unix_now(), svid.not_before(), svid.not_after()))
    }

    /// Pause until the next check; shorter for certificates with a short life.
    fn pause(&self) -> Duration {
        Duration::from_secs(self.due_in()).clamp(LEAST_PAUSE, CHECK_EVERY)
    }

    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let mut changed = self.issuer.changed_rx();
        let (mut pause, mut is_due) = (self.pause(), false);
        loop {
            let replaced = tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                // This cannot fail: the issuer owns the sender, and this task keeps the issuer alive.
                _ = changed.changed() => true,
                () = sleep(pause) => false,
            };
            is_due |= replaced || self.due_in() == 0;
            let renewed = if is_due { self.check_clock_and_renew() } else { Ok(()) };
            is_due = renewed.is_err();
            pause = self.pause();
            if let Err(error) = renewed {
                tracing::error!(
                    error = %runtime::error_chain(&error),
                    "serving certificate cannot be renewed, keeping the old one"
                );
                pause = RETRY_EVERY;
            }
        }
    }
}

fn due_in(now: i64, not_before: i64, not_after: i64) -> u64 {
    if now < not_before {
        return 0;
    }
    u64::try_from(i64::midpoint(not_before, not_after) - now).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::due_in;

    #[test]
    fn a_certificate_is_renewed_at_half_of_its_life_and_at_once_if_it_is_not_valid_yet() {
        assert_eq!([999, 1000, 1499, 1500, 3000].map(|now| due_in(now, 1000, 2000)), [0, 500, 1, 0, 0]);
    }
}
