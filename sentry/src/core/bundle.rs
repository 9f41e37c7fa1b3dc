//! The trust bundle: the CA material that sentry signs with. Its X.509 part consists of the trust anchors (root
//! certificates), the issuer's chain and the issuer's key. Its optional JWT part is the key that signs tokens.
//!
//! Loading validates the material, and parses everything that signing needs. So an [`X509Bundle`] is known to have a
//! matching key and a chain to one of its anchors. `Debug` does not print the key.
//!
//! [`snapshot`] has the stored form of the bundle, and [`reconcile`](super::reconcile) decides what a replica does
//! if that differs from the bundle that it uses.

pub mod ca_certificate;
pub mod certificate_id;
pub mod error;
pub mod lineage;
pub mod snapshot;

use super::issuance::signer::Signer;
use super::keys::PrivateKey;
use super::tokens::jwks::JwtBundle;
use ca_certificate::CaCertificate;
use certificate_id::CertificateId;
use error::{BundleError, BundlePart};
use lineage::Lineage;

/// A valid trust bundle.
#[derive(Debug, PartialEq)]
pub struct Bundle {
    pub x509: X509Bundle,
    /// `None` unless both a JWT key and its key set are stored.
    pub jwt: Option<JwtBundle>,
}

/// The X.509 part of a bundle exactly as it is stored: not validated, and including any comments between the PEM
/// blocks.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredX509 {
    /// `ca.crt`: the trust anchors in PEM.
    pub anchors: Vec<u8>,
    /// `issuer.crt`: the issuer chain in PEM.
    pub chain: Vec<u8>,
    /// `issuer.key`: the issuer's private key in PEM.
    pub key: Vec<u8>,
}

impl std::fmt::Debug for StoredX509 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StoredX509(…)")
    }
}

/// The X.509 part of a bundle, parsed and validated.
pub struct X509Bundle {
    stored: StoredX509,
    anchors: Vec<CaCertificate>,
    chain: Vec<CaCertificate>,
    anchors_pem: String,
    chain_pem: String,
    key: PrivateKey,
    signer: Signer,
    chain_not_after: i64,
}

impl std::fmt::Debug for X509Bundle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("X509Bundle")
            .field("anchors", &self.anchors.len())
            .field("chain", &self.chain.len())
            .field("chain_not_after", &self.chain_not_after)
            .finish_non_exhaustive()
    }
}

impl PartialEq for X509Bundle {
    fn eq(&self, other: &Self) -> bool {
        self.stored == other.stored
    }
}

impl X509Bundle {
    /// Parses the stored material, and validates it as of `now`, in Unix seconds.
    pub fn load(stored: StoredX509, now: i64) -> Result<Self, BundleError> {
        let anchors = CaCertificate::read_anchors(&stored.anchors)?;
        let chain = read_chain(&stored.chain)?;
        let issuer = &chain[0];
        issuer.check_authority(0, "intermediate")?;
        let emitted: Vec<&CaCertificate> = chain.iter().filter(|certificate| !certificate.is_self_signed()).collect();
        if emitted.is_empty() {
            return Err(BundleError::EmptyChain);
        }
        let key = PrivateKey::from_pem(&stored.key)?;
        if *key.public() != issuer.key {
            return Err(BundleError::KeyMismatch);
        }
        let chain_not_after = latest_chain_end(&chain, &anchors, now)?;
        Ok(Self {
            anchors_pem: anchors.iter().map(CaCertificate::pem).collect(),
            chain_pem: emitted.into_iter().map(CaCertificate::pem).collect(),
            signer: Signer { subject: issuer.subject.clone(), key_id: issuer.key_id.clone() },
            stored,
            anchors,
            chain,
            key,
            chain_not_after,
        })
    }

    /// The material that the bundle was loaded from.
    pub fn stored(&self) -> &StoredX509 {
        &self.stored
    }

    /// The issuer chain, split into the path to its own root and the cross-signed path to an old root.
    pub fn lineage(&self) -> Lineage {
        Lineage::of(&self.stored.anchors, &self.stored.chain).expect("an anchor signs the chain of a valid bundle")
    }

    /// PEM of all trust anchors, without comments.
    pub fn anchors_pem(&self) -> &str {
        &self.anchors_pem
    }

    /// PEM of the chain that is sent after each leaf: the issuer and its intermediates, without comments and roots.
    pub fn chain_pem(&self) -> &str {
        &self.chain_pem
    }

    /// The certificates of [`Self::chain_pem`] in DER.
    pub fn chain_der(&self) -> impl Iterator<Item = &[u8]> {
        self.chain
            .iter()
            .filter(|certificate| !certificate.is_self_signed())
            .map(|certificate| certificate.der.as_slice())
    }

    pub fn key(&self) -> &PrivateKey {
        &self.key
    }

    /// The issuer's subject and key id, which are copied into each leaf.
    pub fn signer(&self) -> &Signer {
        &self.signer
    }

    /// The earliest NotAfter on the path from the issuer to a root, including both, in Unix seconds. If there are
    /// several paths, the one that lasts longest counts.
    pub fn chain_not_after(&self) -> i64 {
        self.chain_not_after
    }

    /// Whether the path length constraints allow two more CA certificates below the issuer. A root rotation needs that
    /// for the cross-signed new root and the new issuer. Otherwise a new root requires a restart of every sidecar.
    pub fn has_room_for_successor(&self) -> bool {
        let has_room = |certificate: &CaCertificate, below: usize| {
            certificate.path_len.is_none_or(|length| usize::try_from(length).is_ok_and(|length| length >= 2 + below))
        };
        self.chain.iter().enumerate().all(|(below, certificate)| has_room(certificate, below))
            && self.roots().all(|anchor| has_room(anchor, self.chain.len()))
    }

    /// Ids of the trust anchors that have signed a certificate of the issuer chain.
    pub fn anchors_of_chain(&self) -> Vec<CertificateId> {
        self.roots().map(|root| CertificateId::of(&root.der)).collect()
    }

    /// Digests of the public keys of the anchors that have signed a certificate of the issuer chain.
    pub fn root_keys(&self) -> Vec<CertificateId> {
        self.roots().map(|root| CertificateId::of(root.key.bits())).collect()
    }

    fn roots(&self) -> impl Iterator<Item = &CaCertificate> {
        self.anchors.iter().filter(|anchor| self.chain.iter().any(|certificate| certificate.is_issued_by(anchor)))
    }

    pub fn issuer_id(&self) -> CertificateId {
        CertificateId::of(&self.chain[0].der)
    }

    /// Whether sentry or the `dapr` CLI created the issuer, judged by its subject.
    pub fn is_made_by_sentry(&self) -> bool {
        self.chain[0].has_name_of_sentry
    }

    pub fn issuer_not_before(&self) -> i64 {
        self.chain[0].not_before
    }

    pub fn issuer_not_after(&self) -> i64 {
        self.chain[0].not_after
    }

    /// The latest NotAfter among the anchors that sign the issuer chain, in Unix seconds.
    pub fn root_not_after(&self) -> i64 {
        self.roots().map(|anchor| anchor.not_after).max().unwrap_or(i64::MIN)
    }
}

/// Parses the issuer chain, checks that each certificate is signed by the next one, and drops a trailing root.
fn read_chain(pem: &[u8]) -> Result<Vec<CaCertificate>, BundleError> {
    let mut chain = CaCertificate::read_all(pem, BundlePart::IssuerChain)?;
    for pair in chain.windows(2) {
        if !pair[0].is_issued_by(&pair[1]) {
            return Err(BundleError::Chain);
        }
    }
    if chain.len() > 1 && chain.last().is_some_and(CaCertificate::is_self_signed) {
        chain.pop();
    }
    Ok(chain)
}

/// Finds all paths from the issuer to a trust anchor that peers accept at `now`, and returns the expiry of the one that
/// lasts longest. Fails if there is no such path.
fn latest_chain_end(chain: &[CaCertificate], anchors: &[CaCertificate], now: i64) -> Result<i64, BundleError> {
    let mut best = Err(BundleError::UnknownAuthority);
    for (top, certificate) in chain.iter().enumerate() {
        for anchor in anchors.iter().filter(|anchor| certificate.is_issued_by(anchor)) {
            best = match (chain_end(&chain[..=top], anchor, now), best) {
                (Ok(end), Ok(best)) => Ok(end.max(best)),
                (Ok(end), Err(_)) | (Err(_), Ok(end)) => Ok(end),
                (Err(error), Err(BundleError::UnknownAuthority)) => Err(error),
                (Err(_), Err(first)) => Err(first),
            };
        }
    }
    best
}

/// Validates the path from `chain` to `anchor` at `now`, and returns the earliest NotAfter on it.
fn chain_end(chain: &[CaCertificate], anchor: &CaCertificate, now: i64) -> Result<i64, BundleError> {
    for (below, authority) in chain.iter().enumerate() {
        authority.check_authority(below, "intermediate")?;
    }
    anchor.check_authority(chain.len(), "root")?;
    let all = || chain.iter().chain([anchor]);
    if !all().all(|authority| authority.is_valid_at(now)) {
        return Err(BundleError::Expired);
    }
    if !all().all(|authority| authority.allows_tls_servers) {
        return Err(BundleError::Purpose);
    }
    Ok(all().map(|authority| authority.not_after).min().unwrap_or(i64::MIN))
}
