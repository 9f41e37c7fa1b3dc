//! Stores the trust bundle in a Secret and a ConfigMap, or in files. A read returns a snapshot and its revision. A
//! write fails with `Conflict` if the store has changed since that revision.

mod files;
mod kubernetes;

use std::time::Duration;

pub use files::FileStore;
pub use kubernetes::{KubeStore, TRUST_BUNDLE};

use crate::core::snapshot::{PublicCopy, Snapshot};

/// Files or Secret keys with the state of a root rotation. Upstream ignores them.
const ROTATION_STATE: &str = "root-rotation.json";
const NEXT_CHAIN: &str = "next-issuer.crt";
const NEXT_KEY: &str = "next-issuer.key";
const FORMER_ROOTS: &str = "former-roots.json";
/// The same for an issuer from an external authority.
const EXTERNAL: &str = "external-issuer.json";
const REQUESTED_KEY: &str = "requested-issuer.key";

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
    fn each<'a>(&'a self, snapshot: &'a Snapshot) -> [(&'a str, &'a Vec<u8>); 5] {
        [
            (&self.anchors, &snapshot.anchors),
            (&self.chain, &snapshot.chain),
            (&self.key, &snapshot.key),
            (&self.jwt_key, &snapshot.jwt_key),
            (&self.jwks, &snapshot.jwks),
        ]
    }
}

/// Why a read or write failed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("failed to get trust bundle {object}: not found")]
    Missing { object: String },
    /// The store has changed since the snapshot was read.
    #[error("{object} was changed by another writer")]
    Conflict { object: String },
    /// The API server refused the request, or did not answer.
    #[error("failed to {verb} trust bundle {object}")]
    Api {
        verb: &'static str,
        object: String,
        #[source]
        source: Box<kube::Error>,
    },
    #[error("failed to {verb} {path}")]
    File {
        verb: &'static str,
        path: String,
        #[source]
        source: std::io::Error,
    },
}

#[derive(Debug, Clone)]
pub enum Store {
    Kubernetes(Box<KubeStore>),
    Files(FileStore),
}

#[derive(Debug)]
pub struct Read {
    pub snapshot: Snapshot,
    pub revision: Revision,
}

/// What a write compares with the store.
#[derive(Debug)]
pub enum Revision {
    /// The objects that were read.
    Kubernetes(Box<kubernetes::Objects>),
    /// The content that was read, because files have no revision.
    Files(Box<Snapshot>),
}

impl Revision {
    /// Resource version of the Secret; `None` for files.
    pub fn of_secret(&self) -> Option<&str> {
        match self {
            Self::Kubernetes(objects) => objects.secret_version(),
            Self::Files(_) => None,
        }
    }
}

impl Store {
    /// How often the store is read.
    pub fn poll_interval(&self) -> Duration {
        match self {
            // Two GET requests cost less than a probe.
            Self::Kubernetes(_) => Duration::from_secs(10),
            Self::Files(_) => Duration::from_secs(1),
        }
    }

    pub async fn read(&self) -> Result<Read, StoreError> {
        match self {
            Self::Kubernetes(store) => store.read().await,
            Self::Files(store) => store.read().await,
        }
    }

    /// Whether another replica may have a trust bundle: one is ready, or the pods cannot be listed.
    pub async fn another_replica_may_run(&self) -> bool {
        match self {
            Self::Kubernetes(store) => store.another_replica_may_run().await,
            Self::Files(_) => false,
        }
    }

    /// Stores `next` if nothing has changed since `revision`. The public copy is written separately, by
    /// [`Store::write_copy`].
    pub async fn write(&self, next: &Snapshot, revision: Revision) -> Result<(), StoreError> {
        match (self, revision) {
            (Self::Kubernetes(store), Revision::Kubernetes(objects)) => store.write(next, *objects).await,
            (Self::Files(store), Revision::Files(read)) => store.write(next, &read).await,
            _ => unreachable!("a revision belongs to the store that was read"),
        }
    }

    pub async fn write_copy(&self, copy: &PublicCopy, revision: Revision) -> Result<(), StoreError> {
        match (self, revision) {
            (Self::Kubernetes(store), Revision::Kubernetes(objects)) => store.write_copy(copy, *objects).await,
            _ => Ok(()),
        }
    }
}
