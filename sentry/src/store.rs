//! Stores the trust bundle in a Secret and a ConfigMap, or in files in standalone mode. Writes use optimistic
//! concurrency: a read returns a snapshot and its revision, and a write fails with `Conflict` if its target (the
//! Secret, the ConfigMap or the files) has changed since that revision.

mod error;
mod files;
mod items;
mod kubernetes;
mod read;

use std::time::Duration;

pub use error::StoreError;
pub use files::FileStore;
pub use items::ItemNames;
pub use kubernetes::{KubeStore, TRUST_BUNDLE};
pub use read::{Read, Revision};

use crate::core::bundle::snapshot::{PublicCopy, Snapshot};

#[derive(Debug, Clone)]
pub enum Store {
    Kubernetes(Box<KubeStore>),
    Files(FileStore),
}

impl Store {
    /// How often the store is read.
    pub fn poll_interval(&self) -> Duration {
        match self {
            // A read makes requests only after a change, or while the objects cannot be watched.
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

    /// Makes the next read ask the API server, even if no watch has reported a change.
    pub fn invalidate(&self) {
        if let Self::Kubernetes(store) = self {
            store.invalidate();
        }
    }

    /// Whether another replica may have a trust bundle: one is ready, or the pods cannot be listed.
    pub async fn another_replica_may_run(&self) -> bool {
        match self {
            Self::Kubernetes(store) => store.another_replica_may_run().await,
            Self::Files(_) => false,
        }
    }

    /// Stores `next` in the Secret or the files, unless they have changed since `revision`. The ConfigMap with the
    /// public part is written separately, by [`Store::write_copy`]. An empty item of `next.rotation` is removed from
    /// the store, but an empty part of the bundle keeps its stored value.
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
