//! Trust anchors, and the verification of a peer's certificate chain.
//!
//! All trust domains share one bundle of anchors (root certificates). A chain is accepted if its leaf is a SPIFFE leaf
//! (exactly one URI SAN with a valid SPIFFE ID, no CA flag, no key usage for signing certificates or CRLs), and if it
//! leads to an anchor that is valid now. Extended key usages are ignored. The bundle's original PEM is kept, because
//! webhooks and sidecars must get it byte for byte.

use std::cell::Cell;

use bytes::Bytes;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter};

use crate::SpiffeUri;
use crate::crypto::provider;
use crate::leaf::{Leaf, LeafError, Validity};

/// Max number of certificates to try while building a path from a leaf to an anchor. It equals the length of the
/// longest path that webpki accepts. A valid chain needs no more, because its certificates are in order
/// (docs/compatibility/sentry.md#order-of-a-chain). webpki's own budget is 100 signature checks and 200,000 steps,
/// which any client could make the server spend in each handshake.
const STEPS: usize = 7;

/// Why a text is not a bundle of trust anchors.
#[derive(Debug, thiserror::Error)]
pub enum AnchorsError {
    /// The text is not valid PEM.
    #[error("trust anchors are not PEM: {reason}")]
    Pem {
        /// Error of the PEM parser.
        reason: String,
    },
    /// There is no certificate.
    #[error("trust anchors hold no certificate")]
    Empty,
    /// A certificate could not be read.
    #[error("trust anchor {position} is not a certificate: {reason}")]
    Certificate {
        /// Which certificate of the bundle, counted from 1.
        position: usize,
        /// Error of the X.509 parser.
        reason: String,
    },
}

/// Why a peer's chain is refused.
#[derive(Debug, thiserror::Error)]
pub enum ChainError {
    /// No certificate was presented.
    #[error("peer presented no certificate")]
    Empty,
    /// The first certificate is not a valid SPIFFE leaf.
    #[error(transparent)]
    Leaf(#[from] LeafError),
    /// The chain does not lead to a valid anchor.
    #[error("peer certificate of {id} does not verify against the trust anchors: {source}")]
    Path {
        /// SPIFFE ID of the leaf, which is not verified.
        id: SpiffeUri,
        /// Error of the path validation.
        source: webpki::Error,
    },
}

/// A parsed bundle of trust anchors.
#[derive(Debug)]
pub struct TrustAnchors {
    pem: Bytes,
    anchors: Vec<Anchor>,
}

#[derive(Debug)]
struct Anchor {
    root: TrustAnchor<'static>,
    validity: Validity,
}

impl TrustAnchors {
    /// Reads one or more PEM certificates; other text between them is allowed.
    pub fn parse(pem: impl Into<Bytes>) -> Result<Self, AnchorsError> {
        let pem = pem.into();
        let mut anchors = Vec::new();
        for (index, der) in CertificateDer::pem_slice_iter(&pem).enumerate() {
            let der = der.map_err(|error| AnchorsError::Pem { reason: error.to_string() })?;
            anchors
                .push(Anchor::read(&der).map_err(|reason| AnchorsError::Certificate { position: index + 1, reason })?);
        }
        if anchors.is_empty() {
            return Err(AnchorsError::Empty);
        }
        Ok(Self { pem, anchors })
    }

    /// The bundle's bytes, exactly as they were read.
    pub fn pem(&self) -> &Bytes {
        &self.pem
    }

    /// The latest NotAfter among the anchors, in Unix seconds.
    pub fn not_after(&self) -> i64 {
        self.anchors.iter().map(|anchor| anchor.validity.not_after).max().unwrap_or_default()
    }

    /// Verifies a chain, leaf first, at the time `now`. Returns the leaf's SPIFFE ID.
    pub fn verify(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<SpiffeUri, ChainError> {
        let (leaf_der, intermediates) = chain.split_first().ok_or(ChainError::Empty)?;
        let id = Leaf::read(leaf_der)?.into_id();
        match self.build_path(leaf_der, intermediates, now) {
            Ok(()) => Ok(id),
            Err(source) => Err(ChainError::Path { id, source }),
        }
    }

    fn build_path(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        // Anchors that are not valid now are left out, because webpki does not check an anchor's validity.
        let roots: Vec<TrustAnchor<'_>> = self
            .anchors
            .iter()
            .filter(|anchor| anchor.validity.holds_at(now.as_secs()))
            .map(|anchor| anchor.root.clone())
            .collect();
        let algorithms = provider().signature_verification_algorithms.all;
        let usage = AnyUsage { steps_left: Cell::new(STEPS) };
        EndEntityCert::try_from(leaf)?
            .verify_for_usage(algorithms, &roots, intermediates, now, usage, None, None)
            .map(|_path| ())
    }
}

impl Anchor {
    fn read(der: &CertificateDer<'_>) -> Result<Self, String> {
        let validity = Validity::of(der)?;
        let root = webpki::anchor_from_trusted_cert(der).map_err(|error| error.to_string())?.to_owned();
        Ok(Self { root, validity })
    }
}

/// Accepts every extended key usage, because it has no meaning for SPIFFE. webpki calls the validator for each
/// certificate that it tries, so the validator also counts those calls and aborts path building after `STEPS`.
struct AnyUsage {
    steps_left: Cell<usize>,
}

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, mut usages: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let left = self.steps_left.get().checked_sub(1).ok_or(webpki::Error::MaximumPathBuildCallsExceeded)?;
        self.steps_left.set(left);
        usages.try_for_each(|usage| usage.map(|_purpose| ()))
    }
}
