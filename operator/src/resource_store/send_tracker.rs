//! Tracks which messages to sidecars are not sent yet.

use std::sync::Arc;

use bytes::Bytes;
use identity::Namespace;
use runtime::CancellationToken;

use super::{ResourceStore, Shard};
use crate::core::distribution::old_versions::Memory;

/// Tracks the messages of one connection.
pub struct SendTracker {
    store: Arc<ResourceStore>,
    shard: Arc<Shard>,
    connection: CancellationToken,
}

struct Message {
    bytes: Bytes,
    shard: Arc<Shard>,
    number: u64,
}

impl ResourceStore {
    /// For the messages to a sidecar of `namespace`. If it does not read them, `connection` may be cancelled.
    pub fn send_tracker(self: &Arc<Self>, namespace: &Namespace, connection: &CancellationToken) -> SendTracker {
        SendTracker { store: Arc::clone(self), shard: self.shard(namespace), connection: connection.clone() }
    }
}

impl SendTracker {
    /// The message counts as unsent until the last clone of the result is dropped.
    pub fn track(&self, bytes: Bytes) -> Bytes {
        let number = self.shard.unsent.lock().add(self.connection.clone(), self.store.now());
        Bytes::from_owner(Message { bytes, shard: Arc::clone(&self.shard), number })
    }

    /// Counts the memory that the namespace of the sidecar needs.
    pub fn memory(&self) -> &Memory {
        &self.shard.memory
    }
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Message {
    fn drop(&mut self) {
        self.shard.unsent.lock().remove(self.number);
    }
}
