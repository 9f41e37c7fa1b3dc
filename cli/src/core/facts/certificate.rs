//! Parses the public details of X.509 certificates, and compares the roots that a sidecar trusts with those that sentry
//! publishes.

mod page;

use aws_lc_rs::digest::{SHA256, digest};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use serde::Serialize;
use x509_parser::extensions::GeneralName;

pub use self::page::view;
use crate::core::output::view::{Cell, Tone};
use crate::core::output::words;

/// A root or issuer certificate gets a warning if it expires within this time. For an issuer from an external
/// authority, `check` judges the renewals instead.
pub const RENEWAL_TIME: SignedDuration = SignedDuration::from_hours(30 * 24);

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Certificate {
    /// The SPIFFE ID, or else the subject.
    pub name: String,
    pub not_after: Timestamp,
    pub sha256: String,
    /// SHA-256 hash of the public key, in hex. It identifies the authority even if its root is reissued with the same
    /// key.
    #[serde(skip)]
    pub key: String,
    /// Whether the certificate has name constraints for URIs, which the control plane's services cannot verify.
    #[serde(skip)]
    pub constrains_uris: bool,
}

/// How the trust anchors of a sidecar relate to those that sentry publishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Trust {
    /// The sidecar has all published roots.
    Current,
    /// The sidecar lacks a published root, but shares the key of at least one. It works until the roots that it has are
    /// removed or expire.
    Old,
    /// The sidecar has none of the published roots.
    Foreign,
}

impl Certificate {
    pub fn from_der(der: &[u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let names = parsed.subject_alternative_name().ok().flatten();
        let uri = names.iter().flat_map(|names| &names.value.general_names).find_map(|name| match name {
            GeneralName::URI(uri) => Some((*uri).to_owned()),
            _ => None,
        });
        let constraints = parsed.name_constraints().ok().flatten();
        let subtrees = constraints.iter().flat_map(|it| [&it.value.permitted_subtrees, &it.value.excluded_subtrees]);
        let constrains_uris = subtrees.flatten().flatten().any(|subtree| matches!(subtree.base, GeneralName::URI(_)));
        Some(Self {
            name: uri.unwrap_or_else(|| parsed.subject().to_string()),
            not_after: Timestamp::from_second(parsed.validity().not_after.timestamp()).unwrap_or(Timestamp::MAX),
            sha256: hex::encode(digest(&SHA256, der)),
            key: hex::encode(digest(&SHA256, parsed.public_key().raw)),
            constrains_uris,
        })
    }

    /// Parses the certificates in PEM text. Blocks that are not valid certificates are skipped, but malformed PEM makes
    /// the whole result empty.
    pub fn from_pem(pem: &[u8]) -> Vec<Self> {
        let blocks = pem::parse_many(pem).unwrap_or_default();
        blocks.iter().filter_map(|block| Self::from_der(block.contents())).collect()
    }

    /// A table cell such as "expires in 3d". It is highlighted if the certificate has expired, or expires within
    /// `warning`.
    pub fn expiry(&self, warning: SignedDuration, now: Timestamp) -> Cell {
        let left = self.not_after.duration_since(now);
        let tone = match left {
            _ if !left.is_positive() => Tone::Bad,
            _ if left < warning => Tone::Warning,
            _ => Tone::Plain,
        };
        let verb = if left.is_positive() { "expires" } else { "expired" };
        Cell::toned(format!("{verb} {}", words::when(self.not_after, now)), tone)
    }
}

/// The trust anchors in the ConfigMap `dapr-trust-bundle`. All entries are searched, because their names are
/// configurable.
pub fn published(config_map: &ConfigMap) -> Vec<Certificate> {
    config_map.data.iter().flatten().flat_map(|(_, value)| Certificate::from_pem(value.as_bytes())).collect()
}

/// The key hashes of the roots that an administrator has removed with sentry's command `retire`. Sentry lists them in
/// an annotation of the ConfigMap `dapr-trust-bundle`.
#[derive(Clone, Debug, Default)]
pub struct RetiredRoots(Vec<String>);

impl RetiredRoots {
    /// The warning about the side effect of restarting sidecars that still trust a retired root.
    pub const PRICE: &str = "workflows that were signed under a retired root fail as tampered after the restart";

    pub fn of(config_map: &ConfigMap) -> Self {
        let listed = config_map.metadata.annotations.as_ref().and_then(|all| all.get("dapr.io/retired-roots"));
        Self(listed.into_iter().flat_map(|keys| keys.split(',')).map(String::from).collect())
    }

    pub fn are_among(&self, anchors: &[Certificate]) -> bool {
        anchors.iter().any(|anchor| self.0.contains(&anchor.key))
    }
}

/// The issuer's certificate chain in the Secret `dapr-trust-bundle`. It is read from the entry `issuer.crt`, which
/// sentry writes, or else from `tls.crt`, which cert-manager writes.
pub fn issuer_chain(secret: &Secret) -> Option<Vec<Certificate>> {
    ["issuer.crt", "tls.crt"].into_iter().find_map(|key| in_secret(secret, key))
}

/// Parses the PEM certificates under `key` in a Secret. `None` if the Secret lacks that key.
pub fn in_secret(secret: &Secret, key: &str) -> Option<Vec<Certificate>> {
    Some(Certificate::from_pem(&secret.data.as_ref()?.get(key)?.0))
}

/// The earliest expiry of the issuer and the intermediates between it and its root. During a rotation, the chain
/// continues with a cross-signed certificate that leads to the old root, and that part is ignored.
pub fn chain_end(chain: &[Certificate], anchors: &[Certificate]) -> Option<Timestamp> {
    let issuer = chain.first()?.not_after;
    Some(signers_end(chain, anchors).map_or(issuer, |end| end.min(issuer)))
}

/// The earliest expiry of the intermediates between the issuer and its root; `None` if there are none.
pub fn signers_end(chain: &[Certificate], anchors: &[Certificate]) -> Option<Timestamp> {
    let below_root = chain.iter().skip(1).take_while(|link| anchors.iter().all(|anchor| anchor.key != link.key));
    below_root.map(|link| link.not_after).min()
}

impl Trust {
    /// Compares the roots that a sidecar holds with the published ones. `None` if either list is empty.
    pub fn of(held: &[Certificate], published: &[Certificate]) -> Option<Self> {
        if held.is_empty() || published.is_empty() {
            None
        } else if published.iter().all(|anchor| held.contains(anchor)) {
            Some(Self::Current)
        } else if published.iter().any(|anchor| held.iter().any(|held| held.key == anchor.key)) {
            Some(Self::Old)
        } else {
            Some(Self::Foreign)
        }
    }

    pub fn cell(trust: Option<Self>) -> Cell {
        match trust {
            Some(Self::Current) => "current".into(),
            Some(Self::Old) => Cell::toned("old", Tone::Warning),
            Some(Self::Foreign) => Cell::toned("foreign", Tone::Bad),
            None => Cell::none(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sample;

    #[test]
    fn a_root_that_is_issued_again_with_its_key_is_old_and_not_foreign() {
        let key = rcgen::KeyPair::generate().unwrap();
        let [first, renewed] = [10, 400].map(|days| Certificate::from_pem(sample::root_with(&key, days).as_bytes()));
        let other = Certificate::from_pem(sample::root(400).as_bytes());
        let both = [first.clone(), other.clone()].concat();
        assert_eq!(Trust::of(&both, &first), Some(Trust::Current));
        assert_eq!(Trust::of(&first, &renewed), Some(Trust::Old));
        assert_eq!(Trust::of(&first, &both), Some(Trust::Old));
        assert_eq!(Trust::of(&first, &other), Some(Trust::Foreign));
        assert_eq!(Trust::of(&[], &other), None);
    }
}
