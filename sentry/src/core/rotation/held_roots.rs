//! How long a sidecar's trust anchors last. It reads them only at its start, so it keeps the old certificate of a root
//! that was renewed with the same key.

use crate::core::bundle::ca_certificate::CaCertificate;
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::error::BundlePart;

/// Anchors that are read. Anybody who creates a pod can choose them.
const MOST: usize = 16;

/// The digest of the key and the last second of each anchor.
#[derive(Debug, Default)]
pub struct HeldRoots(Box<[(CertificateId, i64)]>);

impl HeldRoots {
    /// Leaves out certificates that their key has not signed, so that a pod cannot invent an early end.
    pub fn read(pem: &str) -> Self {
        let anchors = CaCertificate::read_all(pem.as_bytes(), BundlePart::Anchors).unwrap_or_default();
        let genuine = anchors.iter().take(MOST).filter(|anchor| anchor.is_self_signed());
        Self(genuine.map(|anchor| (CertificateId::of(anchor.key.bits()), anchor.not_after)).collect())
    }

    /// The last second at which the sidecar trusts one of these keys; `None` if it has none of them.
    pub fn trust_until(&self, keys: &[CertificateId]) -> Option<i64> {
        self.0.iter().filter(|(key, _)| keys.contains(key)).map(|(_, end)| *end).max()
    }
}
