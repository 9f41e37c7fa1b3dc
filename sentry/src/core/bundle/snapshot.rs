//! The raw content of the store at one moment: the Secret and the ConfigMap, or the files in standalone mode. Nothing
//! in it has been validated.

use super::StoredX509;
use super::lineage::Lineage;

/// The stored material. An empty value means that it is missing.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// `ca.crt`: the trust anchors in PEM.
    pub anchors: Vec<u8>,
    /// `issuer.crt`: the issuer chain in PEM.
    pub chain: Vec<u8>,
    /// `issuer.key`: the issuer's private key in PEM.
    pub key: Vec<u8>,
    /// `jwt.key`: the private key that signs JWT-SVIDs.
    pub jwt_key: Vec<u8>,
    /// `jwks.json`: the public keys that verify JWT-SVIDs.
    pub jwks: Vec<u8>,
    /// Whether `jwks.json` exists but is empty. Somebody then meant to provide a key set, so sentry does not generate
    /// one.
    pub has_blank_jwks: bool,
    /// Whether the Secret has the annotation `dapr.io/ca-reset: "true"`, which asks for a new CA instead of a restore
    /// when the Secret is emptied.
    pub reset: bool,
    /// Whether another tool, such as Helm, has its own copy of the trust anchors, and may write it back over a new
    /// root.
    pub managed_by_others: bool,
    /// State of root rotations and of issuer renewals.
    pub rotation: StoredRotation,
    /// Content of the ConfigMap; `None` in standalone mode.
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

/// Content of the ConfigMap, which publishes the public part of the trust bundle.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PublicCopy {
    /// `ca.crt`: the trust anchors in PEM.
    pub anchors: Vec<u8>,
    /// `jwks.json`: the public keys that verify JWT-SVIDs.
    pub jwks: Vec<u8>,
    /// The annotation `dapr.io/old-root-end`, in RFC 3339: the time during a root rotation after which pods that trust
    /// only the old root stop working. The operator uses it to schedule their eviction.
    pub old_root_end: Option<String>,
    /// The annotation `dapr.io/retired-roots`: the key digests of the removed roots that the user has retired with the
    /// command `retire`. `kubectl dapr` uses it to list the pods that still trust one of them.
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

    /// Parses the issuer chain and finds its root, even if they have expired. `None` if no anchor signs the chain.
    pub fn lineage(&self) -> Option<Lineage> {
        Lineage::of(&self.anchors, &self.chain)
    }
}

/// The state of root rotations and issuer renewals, which is stored next to the bundle.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoredRotation {
    /// `root-rotation.json`: phase and roots of the rotation.
    pub state: Vec<u8>,
    /// `next-issuer.crt`: the chain of the new issuer during a rotation's phase Announce, in which it does not sign
    /// yet.
    pub next_chain: Vec<u8>,
    /// `next-issuer.key`: the private key of that new issuer.
    pub next_key: Vec<u8>,
    /// `former-roots.json`: the old roots that finished rotations have left among the trust anchors.
    pub former_roots: Vec<u8>,
    /// `removed-roots.json`: the roots that sentry has removed from the trust anchors, and whether the user has retired
    /// them.
    pub removed_roots: Vec<u8>,
    /// `external-issuer.json`: which issuers came from an external authority, and how the last request went.
    pub external: Vec<u8>,
    /// `requested-issuer.key`: the private key of a pending request to the external authority. It is removed once the
    /// new issuer is stored.
    pub requested_key: Vec<u8>,
    /// The user's pending command, such as `start` or `retire`, from the annotation `dapr.io/ca-rotation` or the file
    /// `ca-rotation`.
    pub command: Option<String>,
}

impl std::fmt::Debug for StoredRotation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoredRotation").field("command", &self.command).finish_non_exhaustive()
    }
}
