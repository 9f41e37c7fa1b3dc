//! Creates sentry's own certificate authorities: the first one, and the new one of a root rotation. For a rotation it
//! also creates the *bridge*: a cross-signed certificate for the new root, signed by the old issuer, through which pods
//! that trust only the old root accept new certificates.

use identity::SpiffeId;
use rcgen::CertifiedIssuer;

use crate::core::bundle::{StoredX509, X509Bundle};
use crate::core::issuance::profile::{Authority, Role, copy_of_root};
use crate::core::issuance::validity::{Lifetimes, Validity};
use crate::core::keys::{PrivateKey, pem_block};
use crate::core::rotation::Successor;
use crate::crypto::{self, CryptoError};

/// Lifetime of the first root and its issuer, and the time by which a rotation's new CA outlasts the old one.
const CA_LIFETIME_SECS: i64 = 365 * 24 * 3600;

/// Creates an Ed25519 root, whose key is discarded, and an Ed25519 issuer.
pub fn generate_ca(sentry: &SpiffeId, lifetimes: Lifetimes, now: i64) -> Result<StoredX509, CryptoError> {
    let validity = Validity { not_before: not_before(lifetimes, now), not_after: now + CA_LIFETIME_SECS };
    root_and_issuer(sentry, validity, crypto::new_ed25519)
}

/// Creates the CA that replaces `old`, with a bridge unless a path length constraint of `old` forbids one.
///
/// The new CA is valid at once, and expires a year after the old one, because the old root may stay in use until it
/// expires. It has the same type of key as the old one, because upstream's sentry before 1.17.7 cannot load Ed25519.
pub fn generate_successor(
    sentry: &SpiffeId,
    lifetimes: Lifetimes,
    old: &X509Bundle,
    now: i64,
) -> Result<Successor, CryptoError> {
    let not_after = old.chain_not_after().max(now) + CA_LIFETIME_SECS;
    let validity = Validity { not_before: not_before(lifetimes, now), not_after };
    let new = root_and_issuer(sentry, validity, || crypto::new_key_like(old.key()))?;
    if !old.has_room_for_successor() {
        return Ok(new.into());
    }
    bridged(&X509Bundle::load(new, now).expect("a new CA is valid"), old)
}

/// Returns `new` with a bridge to `old` appended to its chain. The old issuer signs a copy of the new root, so the new
/// root's private key is not needed.
pub fn bridged(new: &X509Bundle, old: &X509Bundle) -> Result<Successor, CryptoError> {
    let lineage = new.lineage();
    let root = lineage.root();
    let copy = copy_of_root(root, old.issuer_not_after(), crypto::serial()?);
    let copy = pem_block("CERTIFICATE", old.signer().sign_named(copy, Some(&root.subject), &root.key, old.key())?);
    let chain = [new.chain_pem(), &copy, old.chain_pem()].concat().into_bytes();
    Ok(Successor { chain, ..new.stored().clone().into() })
}

fn not_before(lifetimes: Lifetimes, now: i64) -> i64 {
    now - i64::try_from(lifetimes.skew().as_secs()).unwrap_or(0)
}

fn root_and_issuer(
    sentry: &SpiffeId,
    validity: Validity,
    new_key: impl Fn() -> Result<PrivateKey, CryptoError>,
) -> Result<StoredX509, CryptoError> {
    let (root_key, issuer_key) = (new_key()?, new_key()?);
    let root = Authority {
        organization: sentry.trust_domain().as_str(),
        key: root_key.public(),
        validity,
        serial: crypto::serial()?,
        role: Role::Root,
    };
    let issuer = Authority {
        organization: &sentry.to_string(),
        key: issuer_key.public(),
        validity,
        serial: crypto::serial()?,
        role: Role::Issuer,
    };
    let root = CertifiedIssuer::self_signed(root.params(), &root_key)?;
    Ok(StoredX509 {
        anchors: root.pem().into_bytes(),
        chain: issuer.params().signed_by(issuer.key, &root)?.pem().into_bytes(),
        key: issuer_key.to_pkcs8_pem().into_bytes(),
    })
}
