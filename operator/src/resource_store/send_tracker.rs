//! Tracks the messages that were handed to a sidecar's connection and are not sent yet. This lets the store find and
//! close connections whose sidecar has stopped reading. Their unsent messages would keep old versions of objects in
//! memory.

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

/// The owner of a tracked buffer. Dropping it removes the message from the namespace's unsent ones.
struct Message {
    bytes: Bytes,
    shard: Arc<Shard>,
    number: u64,
}

impl ResourceStore {
    /// Creates a tracker for the messages to a sidecar of `namespace`. The store may cancel the token `connection` if
    /// the sidecar does not read them.
    pub fn send_tracker(self: &Arc<Self>, namespace: &Namespace, connection: &CancellationToken) -> SendTracker {
        SendTracker { store: Arc::clone(self), shard: self.shard(namespace), connection: connection.clone() }
    }
}

impl SendTracker {
    /// Wraps a message, which then counts as unsent until the last clone of the returned buffer is dropped.
    pub fn track(&self, bytes: Bytes) -> Bytes {
        let number = self.shard.unsent.lock().add(self.connection.clone(), self.store.now());
        Bytes::from_owner(Message { bytes, shard: Arc::clone(&self.shard), number })
    }

    /// The counter of the memory that versions of objects use in the sidecar's namespace.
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
