//! What the Secret and the ConfigMap, or the files of standalone mode, contain.

use super::StoredX509;
use super::lineage::Lineage;

/// The stored material. An empty value means that it is missing.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// `ca.crt`.
    pub anchors: Vec<u8>,
    /// `issuer.crt`.
    pub chain: Vec<u8>,
    /// `issuer.key`.
    pub key: Vec<u8>,
    /// `jwt.key`: the private key that signs JWT-SVIDs.
    pub jwt_key: Vec<u8>,
    /// `jwks.json`: the public keys that verify JWT-SVIDs.
    pub jwks: Vec<u8>,
    /// `jwks.json` exists but is empty, so somebody intended to provide a key set.
    pub has_blank_jwks: bool,
    /// The Secret has the annotation `dapr.io/ca-reset: "true"`.
    pub reset: bool,
    /// Somebody else, such as Helm, has a copy of the trust anchors and may write them again.
    pub managed_by_others: bool,
    /// State of a root rotation.
    pub rotation: StoredRotation,
    /// The ConfigMap, if there is one.
    pub copy: Option<PublicCopy>,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot")
            .field("missing", &self.missing())
            .field("reset", &self.reset)
            .field("copy", &self.copy.is_some())
            .finish_non_exhaustive()
    }
}

/// Content of the ConfigMap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PublicCopy {
    /// `ca.crt`.
    pub anchors: Vec<u8>,
    /// `jwks.json`.
    pub jwks: Vec<u8>,
    /// The annotation `dapr.io/old-root-end`, in RFC 3339. The operator evicts pods by it.
    pub old_root_end: Option<String>,
    /// The annotation `dapr.io/retired-roots`. The plugin names the pods that still trust one.
    pub retired_roots: Option<String>,
}

impl Snapshot {
    /// Whether all three X.509 values are missing.
    pub fn is_bare(&self) -> bool {
        self.missing().len() == 3
    }

    /// Names of the missing X.509 values.
    pub fn missing(&self) -> Vec<&'static str> {
        [("ca.crt", &self.anchors), ("issuer.crt", &self.chain), ("issuer.key", &self.key)]
            .into_iter()
            .filter_map(|(name, value)| value.is_empty().then_some(name))
            .collect()
    }

    pub fn x509(&self) -> StoredX509 {
        StoredX509 { anchors: self.anchors.clone(), chain: self.chain.clone(), key: self.key.clone() }
    }

    /// `None` if no anchor signs the chain.
    pub fn lineage(&self) -> Option<Lineage> {
        Lineage::of(&self.anchors, &self.chain)
    }
}

/// The stored state of rotations and renewals, besides the bundle.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoredRotation {
    /// `root-rotation.json`: phase and roots of the rotation.
    pub state: Vec<u8>,
    /// `next-issuer.crt`: the chain of the new issuer, while it is announced.
    pub next_chain: Vec<u8>,
    /// `next-issuer.key`: the key of the new issuer, while it is announced.
    pub next_key: Vec<u8>,
    /// `former-roots.json`: which of the anchors earlier rotations have kept.
    pub former_roots: Vec<u8>,
    /// `removed-roots.json`: which anchors were removed, and whether on command.
    pub removed_roots: Vec<u8>,
    /// `external-issuer.json`: which issuers came from an external authority, and how the last request went.
    pub external: Vec<u8>,
    /// `requested-issuer.key`: the key for which sentry asks that authority, until it has an issuer.
    pub requested_key: Vec<u8>,
    /// The user's command, from the annotation `dapr.io/ca-rotation` or the file `ca-rotation`.
    pub command: Option<String>,
}

impl std::fmt::Debug for StoredRotation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoredRotation").field("command", &self.command).finish_non_exhaustive()
    }
}
