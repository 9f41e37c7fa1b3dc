//! Short fingerprints of certificates, by which sentry recognises one in a PEM text, for example among a pod's trust
//! anchors.

use serde::{Deserialize, Serialize};

use crate::core::keys::pem_block;

/// Identifies a certificate, or a public key, by the first 8 bytes of its SHA-256. Not suitable for security decisions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CertificateId(u64);

impl CertificateId {
    pub fn of(der: &[u8]) -> Self {
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, der);
        Self(digest.as_ref().iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte)))
    }

    /// Ids of all certificates in a PEM text; empty if it is invalid.
    pub fn all_of(pem: &[u8]) -> Box<[Self]> {
        certificates(pem).iter().map(|der| Self::of(der)).collect()
    }
}

impl std::fmt::Display for CertificateId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Re-encodes the certificates of a PEM text, leaving out the `unwanted` ones.
pub fn pem_without(pem: &[u8], unwanted: &[CertificateId]) -> Vec<u8> {
    certificates(pem)
        .into_iter()
        .filter(|der| !unwanted.contains(&CertificateId::of(der)))
        .flat_map(|der| pem_block("CERTIFICATE", der).into_bytes())
        .collect()
}

fn certificates(pem: &[u8]) -> Vec<Vec<u8>> {
    let blocks = pem::parse_many(pem).unwrap_or_default();
    blocks.into_iter().filter(|block| block.tag() == "CERTIFICATE").map(pem::Pem::into_contents).collect()
}
