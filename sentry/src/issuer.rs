//! Signs leaves with the current trust bundle.
//!
//! Replacing the bundle does not affect signatures in progress. Only [`crate::bundle_reconciler`] calls
//! [`Issuer::replace`].

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use identity::{SpiffeId, TrustAnchors};
use rustls_pki_types::{CertificateDer, UnixTime};
use tokio::sync::watch;

use crate::clock::{ApiClock, unix_now};
use crate::core::bundle::{Bundle, X509Bundle};
use crate::core::issuance::approval::Approved;
use crate::core::issuance::profile::{Leaf, Serial};
use crate::core::issuance::validity::{IssuerExpiring, Lifetimes, Validity, leaf_validity};
use crate::core::keys::{PublicKey, pem_block};
use crate::core::reconcile::Problem;
use crate::crypto::{self, CryptoError};

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum IssueError {
    /// The issuer or its root has expired or is about to expire.
    #[error(transparent)]
    Expiring(#[from] IssuerExpiring),
    /// The crypto library returned an error.
    #[error(transparent)]
    Crypto(#[from] CryptoError),
    /// This machine's clock differs too much from the API server's, so clients might see the certificate as expired or
    /// not yet valid.
    #[error(transparent)]
    Clock(#[from] ClocksDiffer),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("sentry's clock is {ahead_secs}s ahead of the API server's, allowed are {allowed_secs}s either way")]
pub struct ClocksDiffer {
    /// Seconds by which sentry's clock is ahead of the API server's; negative if it is behind.
    pub ahead_secs: i64,
    /// Value of `allowedClockSkew`.
    pub allowed_secs: u64,
}

#[derive(Debug)]
pub struct Issued {
    /// The certificate in DER.
    pub leaf: Vec<u8>,
    pub serial: Serial,
    pub validity: Validity,
    /// The trust bundle that signed the certificate. It may have been replaced since.
    pub bundle: Arc<Bundle>,
}

impl Issued {
    /// PEM of the leaf and the issuer chain.
    pub fn chain_pem(&self) -> String {
        let mut pem = pem_block("CERTIFICATE", self.leaf.as_slice());
        pem.push_str(self.bundle.x509.chain_pem());
        pem
    }

    /// DER of the leaf and the issuer chain.
    pub fn chain_der(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(self.leaf.as_slice()).chain(self.bundle.x509.chain_der())
    }
}

#[derive(Debug)]
pub struct Issuer {
    bundle: ArcSwap<Bundle>,
    changed: watch::Sender<u64>,
    lifetimes: Lifetimes,
    api_clock: ApiClock,
}

impl Issuer {
    pub fn new(bundle: Bundle, lifetimes: Lifetimes) -> Self {
        let (bundle, changed) = (ArcSwap::from_pointee(bundle), watch::Sender::new(0));
        Self { bundle, changed, lifetimes, api_clock: ApiClock::default() }
    }

    /// Sets the API server's clock. [`Self::issue`] refuses to sign while this machine's clock differs from it by more
    /// than the allowed skew.
    #[must_use]
    pub fn compared_with(self, api_clock: ApiClock) -> Self {
        Self { api_clock, ..self }
    }

    /// Fails if the clocks differ by more than the allowed skew.
    pub fn check_clock(&self) -> Result<(), ClocksDiffer> {
        let (ahead_secs, allowed_secs) = (self.api_clock.ahead(), self.lifetimes.skew().as_secs());
        if ahead_secs.unsigned_abs() > allowed_secs { Err(ClocksDiffer { ahead_secs, allowed_secs }) } else { Ok(()) }
    }

    pub fn bundle(&self) -> Arc<Bundle> {
        self.bundle.load_full()
    }

    pub fn replace(&self, bundle: Bundle) {
        self.bundle.store(Arc::new(bundle));
        self.changed.send_modify(|count| *count += 1);
    }

    /// A watch channel that is notified whenever the bundle is replaced.
    pub fn changed_rx(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    pub fn lifetimes(&self) -> Lifetimes {
        self.lifetimes
    }

    pub fn issue(&self, approved: &Approved) -> Result<Issued, IssueError> {
        self.check_clock()?;
        self.sign(approved.id(), approved.dns(), approved.images().json(), approved.key())
    }

    /// Signs sentry's own serving certificate. Unlike [`Self::issue`], it does not check the clock.
    pub fn issue_own(&self, id: &SpiffeId, key: &PublicKey) -> Result<Issued, IssueError> {
        self.sign(id, &[], None, key)
    }

    fn sign(&self, id: &SpiffeId, dns: &[String], images: Option<&str>, key: &PublicKey) -> Result<Issued, IssueError> {
        let bundle = self.bundle.load_full();
        let validity = leaf_validity(self.lifetimes, unix_now(), bundle.x509.chain_not_after(), rand::random())?;
        let serial = crypto::serial()?;
        let leaf = sign_leaf(&bundle.x509, &Leaf { id, dns, images, key, validity, serial })?;
        Ok(Issued { leaf, serial, validity, bundle })
    }
}

pub fn sign_leaf(x509: &X509Bundle, leaf: &Leaf<'_>) -> Result<Vec<u8>, CryptoError> {
    Ok(x509.signer().sign(leaf.params()?, leaf.key, x509.key())?)
}

/// Tests a bundle: signs a throwaway certificate that is valid for one second, and verifies it as the services of the
/// control plane would. This also finds faults for which [`X509Bundle::load`] has no check, such as name constraints
/// and unknown critical extensions.
pub fn sign_and_verify(x509: &X509Bundle, id: &SpiffeId, now: i64) -> Result<(), Problem> {
    sign_and_verify_with(x509, id, &[], now).map_err(|reason| Problem::Unaccepted { reason })
}

/// Like [`sign_and_verify`], but the test certificate also has these DNS names. The error says why it was not accepted.
pub fn sign_and_verify_with(x509: &X509Bundle, id: &SpiffeId, dns: &[String], now: i64) -> Result<(), String> {
    let unaccepted = |error: &dyn std::error::Error| runtime::error_chain(error);
    let validity = Validity { not_before: now, not_after: now };
    let leaf = Leaf { id, dns, images: None, key: x509.key().public(), validity, serial: [1; 16] };
    let leaf = sign_leaf(x509, &leaf).map_err(|error| unaccepted(&error))?;
    let chain: Vec<_> = std::iter::once(leaf.as_slice()).chain(x509.chain_der()).map(CertificateDer::from).collect();
    let anchors = TrustAnchors::parse(x509.stored().anchors.clone()).map_err(|error| unaccepted(&error))?;
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now.unsigned_abs()));
    anchors.verify(&chain, now).map(drop).map_err(|error| unaccepted(&error))
}
