//! Splits a stored issuer chain into its two parts.
//!
//! The *own* part leads from the issuer to the issuer's root. During a root rotation, the *bridge* follows it: a
//! cross-signed certificate for that root, signed by the old issuer, and then the old issuer's chain, which leads to
//! the old root. Unlike a bundle, a lineage can still be read after its certificates have expired.

use super::ca_certificate::CaCertificate;
use super::certificate_id::CertificateId;
use super::error::BundlePart;

/// An issuer with its intermediates, its root, and the bridge to an old root if there is one.
#[derive(Debug)]
pub struct Lineage {
    /// The issuer and the intermediates above it. Never empty.
    own: Vec<CaCertificate>,
    bridge: Vec<CaCertificate>,
    /// The trust anchors that sign the last certificate of `own`, sorted by expiry, latest first. Never empty. There
    /// are several if the root was reissued with the same name and key.
    roots: Vec<CaCertificate>,
}

impl Lineage {
    /// Splits the PEM `chain` after the first certificate that one of the `anchors` has signed. `None` if there is no
    /// such certificate, or if a text cannot be parsed.
    pub fn of(anchors: &[u8], chain: &[u8]) -> Option<Self> {
        let mut roots = CaCertificate::read_all(anchors, BundlePart::Anchors).ok()?;
        let mut own = CaCertificate::read_all(chain, BundlePart::IssuerChain).ok()?;
        let top = own.iter().position(|certificate| roots.iter().any(|root| certificate.is_issued_by(root)))?;
        let mut bridge = own.split_off(top + 1);
        bridge.retain(|certificate| !certificate.is_self_signed());
        roots.retain(|root| own[top].is_issued_by(root));
        roots.sort_by_key(|root| std::cmp::Reverse(root.not_after));
        Some(Self { own, bridge, roots })
    }

    pub fn issuer_id(&self) -> CertificateId {
        CertificateId::of(&self.own[0].der)
    }

    /// The issuer's root. If it was reissued, this is the version that expires last.
    pub fn root(&self) -> &CaCertificate {
        &self.roots[0]
    }

    pub fn roots(&self) -> &[CaCertificate] {
        &self.roots
    }

    pub fn root_ids(&self) -> Vec<CertificateId> {
        self.roots.iter().map(|root| CertificateId::of(&root.der)).collect()
    }

    /// Whether the issuer chains to `root`. Only subject and key are compared, so a reissued copy of the stored root
    /// matches too.
    pub fn is_below(&self, root: &CaCertificate) -> bool {
        self.root().subject == root.subject && self.root().key == root.key
    }

    /// The earliest NotAfter among the issuer, its intermediates and its root, in Unix seconds.
    pub fn end(&self) -> i64 {
        self.own[0].not_after.min(self.end_of_signers())
    }

    /// The earliest NotAfter among the intermediates and the root, without the issuer. Renewing only the issuer cannot
    /// extend the chain beyond this time.
    pub fn end_of_signers(&self) -> i64 {
        self.own[1..].iter().map(|signer| signer.not_after).fold(self.root().not_after, i64::min)
    }

    /// PEM of the issuer and its intermediates, without the bridge.
    pub fn own_pem(&self) -> String {
        self.own.iter().map(CaCertificate::pem).collect()
    }

    /// PEM of the bridge. Empty if there is none, or if one of its certificates has expired.
    pub fn bridge_pem(&self, now: i64) -> String {
        let holds = self.bridge.iter().all(|certificate| now <= certificate.not_after);
        self.bridge.iter().filter(|_| holds).map(CaCertificate::pem).collect()
    }
}
