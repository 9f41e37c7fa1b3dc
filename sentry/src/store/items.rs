//! The names under which the trust bundle and its state are stored: file names in standalone mode, and keys of the
//! Secret in Kubernetes.

use crate::core::bundle::snapshot::Snapshot;

/// The state of the root rotation in progress. Upstream's sentry ignores this item and the six that follow.
pub(super) const ROTATION_STATE: &str = "root-rotation.json";
/// The chain of a rotation's new issuer, until it begins to sign. `NEXT_KEY` has its private key.
pub(super) const NEXT_CHAIN: &str = "next-issuer.crt";
pub(super) const NEXT_KEY: &str = "next-issuer.key";
/// The old roots of finished rotations that are still trust anchors.
pub(super) const FORMER_ROOTS: &str = "former-roots.json";
/// The old roots that sentry has removed from the trust anchors.
pub(super) const REMOVED_ROOTS: &str = "removed-roots.json";
/// Which issuers came from an external authority, and how the last request to it went.
pub(super) const EXTERNAL: &str = "external-issuer.json";
/// The private key of the pending request to the external authority.
pub(super) const REQUESTED_KEY: &str = "requested-issuer.key";

/// The configurable file names or Secret keys of the five parts of the trust bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ItemNames {
    pub anchors: String,
    pub chain: String,
    pub key: String,
    pub jwt_key: String,
    pub jwks: String,
}

impl ItemNames {
    /// Pairs each name with its content in `snapshot`.
    pub(super) fn each<'a>(&'a self, snapshot: &'a Snapshot) -> [(&'a str, &'a Vec<u8>); 5] {
        [
            (&self.anchors, &snapshot.anchors),
            (&self.chain, &snapshot.chain),
            (&self.key, &snapshot.key),
            (&self.jwt_key, &snapshot.jwt_key),
            (&self.jwks, &snapshot.jwks),
        ]
    }
}
