//! The names under which the trust bundle and its state are stored: file names in standalone mode, and keys of the
//! Secret in Kubernetes.

use crate::core::bundle::snapshot::Snapshot;

/// This and the next four names hold the state of root rotations. Upstream's sentry ignores them.
pub(super) const ROTATION_STATE: &str = "root-rotation.json";
pub(super) const NEXT_CHAIN: &str = "next-issuer.crt";
pub(super) const NEXT_KEY: &str = "next-issuer.key";
pub(super) const FORMER_ROOTS: &str = "former-roots.json";
pub(super) const REMOVED_ROOTS: &str = "removed-roots.json";
/// This and the next name hold the state of requests to an external authority. Upstream's sentry ignores them too.
pub(super) const EXTERNAL: &str = "external-issuer.json";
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
