//! Finds out when the trust anchors of a running sidecar expire. A sidecar reads them only at its start. If a root is
//! renewed with the same key, the sidecar therefore keeps the old certificate, which expires earlier.

use crate::core::bundle::ca_certificate::CaCertificate;
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::error::BundlePart;

/// Max number of anchors that are kept for one pod. Anybody who creates a pod can choose its anchors.
const MAX_ANCHORS: usize = 16;

/// The trust anchors of one sidecar, each as the digest of its public key and its NotAfter in Unix seconds.
#[derive(Debug, Default)]
pub struct HeldRoots(Box<[(CertificateId, i64)]>);

impl HeldRoots {
    /// Parses a sidecar's anchors. Skips certificates without a valid self-signature, so that a pod cannot fake an
    /// early expiry for a real root's key.
    pub fn read(pem: &str) -> Self {
        let anchors = CaCertificate::read_all(pem.as_bytes(), BundlePart::Anchors).unwrap_or_default();
        let genuine = anchors.iter().take(MAX_ANCHORS).filter(|anchor| anchor.is_self_signed());
        Self(genuine.map(|anchor| (CertificateId::of(anchor.key.bits()), anchor.not_after)).collect())
    }

    /// The latest NotAfter among the sidecar's anchors that have one of these key digests; `None` if no anchor has.
    pub fn trust_until(&self, keys: &[CertificateId]) -> Option<i64> {
        self.0.iter().filter(|(key, _)| keys.contains(key)).map(|(_, end)| *end).max()
    }
}
