//! The names of the stored values.

use crate::core::bundle::snapshot::Snapshot;

/// Files or Secret keys with the state of a root rotation. Upstream ignores them.
pub(super) const ROTATION_STATE: &str = "root-rotation.json";
pub(super) const NEXT_CHAIN: &str = "next-issuer.crt";
pub(super) const NEXT_KEY: &str = "next-issuer.key";
pub(super) const FORMER_ROOTS: &str = "former-roots.json";
pub(super) const REMOVED_ROOTS: &str = "removed-roots.json";
/// The same for an issuer from an external authority.
pub(super) const EXTERNAL: &str = "external-issuer.json";
pub(super) const REQUESTED_KEY: &str = "requested-issuer.key";

/// File names or Secret keys of the stored values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ItemNames {
    pub anchors: String,
    pub chain: String,
    pub key: String,
    pub jwt_key: String,
    pub jwks: String,
}

impl ItemNames {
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
