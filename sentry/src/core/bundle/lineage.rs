//! The two parts of a stored issuer chain. Its own part leads from the issuer to its root. During a root rotation a
//! cross-signed certificate follows, the bridge, which leads on to the old root. Unlike a bundle, a lineage can be read
//! after it has expired.

use super::ca_certificate::CaCertificate;
use super::certificate_id::CertificateId;
use super::error::BundlePart;

#[derive(Debug)]
pub struct Lineage {
    /// The issuer and the intermediates above it. Never empty.
    own: Vec<CaCertificate>,
    bridge: Vec<CaCertificate>,
    /// Never empty. There are several if the root was issued again with its key; the one that ends last comes first.
    roots: Vec<CaCertificate>,
}

impl Lineage {
    /// `None` if no anchor signs the chain.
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

    pub fn root(&self) -> &CaCertificate {
        &self.roots[0]
    }

    pub fn roots(&self) -> &[CaCertificate] {
        &self.roots
    }

    pub fn root_ids(&self) -> Vec<CertificateId> {
        self.roots.iter().map(|root| CertificateId::of(&root.der)).collect()
    }

    /// Whether `root` signs the own part, even if it is another certificate than the stored one.
    pub fn is_below(&self, root: &CaCertificate) -> bool {
        self.root().subject == root.subject && self.root().key == root.key
    }

    /// The last second at which the issuer and all above it are valid.
    pub fn end(&self) -> i64 {
        self.own[0].not_after.min(self.end_of_signers())
    }

    /// The same without the issuer. No renewal of the issuer gets beyond it.
    pub fn end_of_signers(&self) -> i64 {
        self.own[1..].iter().map(|signer| signer.not_after).fold(self.root().not_after, i64::min)
    }

    pub fn own_pem(&self) -> String {
        self.own.iter().map(CaCertificate::pem).collect()
    }

    /// Empty if there is no bridge, or if it has ended.
    pub fn bridge_pem(&self, now: i64) -> String {
        let holds = self.bridge.iter().all(|certificate| now <= certificate.not_after);
        self.bridge.iter().filter(|_| holds).map(CaCertificate::pem).collect()
    }
}
