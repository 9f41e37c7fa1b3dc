//! Builds a trust bundle from the certificates that an external authority returns. The issuer must chain to a root that
//! the user has pinned; a root in the answer itself is never trusted.

use crate::core::authority::issuer_failure::Failure;
use crate::core::bundle::ca_certificate::CaCertificate;
use crate::core::bundle::error::{BundleError, BundlePart};
use crate::core::bundle::lineage::Lineage;
use crate::core::bundle::{StoredX509, X509Bundle};
use crate::core::issuance::validity::MIN_REMAINING_SECS;
use crate::core::keys::PrivateKey;

/// Max number of certificates, of any kind, that are read from an authority's answer. Further ones are ignored.
const MAX_ROOTS: usize = 16;

/// The roots of `--external-trust-anchors`. Sentry accepts an external issuer only if it chains to one of them.
#[derive(Debug)]
pub struct PinnedRoots(Vec<CaCertificate>);

impl PinnedRoots {
    pub fn parse(pem: &str) -> Result<Self, BundleError> {
        CaCertificate::read_anchors(pem.as_bytes()).map(Self)
    }

    pub(in crate::core) fn iter(&self) -> impl Iterator<Item = &CaCertificate> {
        self.0.iter()
    }

    /// Whether the issuer of `lineage` chains to one of the pinned roots.
    pub fn sign(&self, lineage: &Lineage) -> bool {
        self.iter().any(|root| lineage.is_below(root))
    }

    /// Returns a bundle with the issuer certificate for `key`, its intermediates, and one pinned root. `answer` is PEM
    /// whose certificates may come in any order, and may repeat. Fails if the chain is invalid or about to expire.
    pub fn read_answer(&self, answer: &str, key: &PrivateKey, now: i64) -> Result<X509Bundle, Failure> {
        self.bundle(answer, key, now).map_err(Failure::unusable)
    }

    fn bundle(&self, answer: &str, key: &PrivateKey, now: i64) -> Result<X509Bundle, String> {
        let mut rest =
            CaCertificate::read_all(answer.as_bytes(), BundlePart::IssuerChain).map_err(|error| error.to_string())?;
        rest.truncate(MAX_ROOTS);
        let issuer = rest.iter().position(|certificate| certificate.key == *key.public());
        let mut top = rest.remove(issuer.ok_or("no certificate in it has the key of the request")?);
        let mut chain = top.pem();
        let root = loop {
            if let Some(root) = self.iter().filter(|root| top.is_issued_by(root)).max_by_key(|root| root.not_after) {
                break root;
            }
            let signer = rest.iter().position(|signer| top.is_issued_by(signer) && !signer.is_self_signed());
            top = rest.remove(signer.ok_or_else(|| {
                format!("its chain leads to {:?}, which is none of the pinned trust anchors", top.issuer_name())
            })?);
            chain.push_str(&top.pem());
        };
        let stored = StoredX509 { anchors: root.pem().into(), chain: chain.into(), key: key.to_pkcs8_pem().into() };
        let bundle = X509Bundle::load(stored, now).map_err(|error| error.to_string())?;
        match bundle.chain_not_after() - now {
            left if left < 2 * MIN_REMAINING_SECS => Err(format!("a certificate of its chain expires in {left}s")),
            _ => Ok(bundle),
        }
    }
}
