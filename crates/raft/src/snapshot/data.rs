//! The content of a snapshot, as openraft passes it between the state and the network.

use std::fmt;

use bytes::Bytes;
use runtime::BoxError;

use crate::state_machine::durable::Parts;
use crate::types::{StorageError, Types};

/// A snapshot's metadata: the last log id that it covers, and the membership at that point.
pub type Meta = openraft::type_config::alias::SnapshotMetaOf<Types>;
/// A snapshot, as openraft takes it.
pub type Snapshot = openraft::type_config::alias::SnapshotOf<Types, SnapshotData>;

/// The content of a snapshot.
pub enum SnapshotData {
    /// The whole of an in-memory state, in one buffer.
    Whole(Bytes),
    /// A checkpoint of this member's on-disk state, ready to be sent to a follower.
    Outgoing {
        /// Format of the state.
        format: u32,
        /// The checkpoint's content, which is read lazily.
        parts: Parts,
    },
    /// A checkpoint of the leader, of which all parts have arrived.
    Arrived(Box<dyn Arriving>),
}

impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SnapshotData")
    }
}

/// A checkpoint that is being received from the leader, with the type of the state erased. All methods may block.
pub trait Arriving: Send {
    /// Adds the next part.
    fn add(&mut self, part: Bytes) -> Result<(), BoxError>;
    /// Installs the checkpoint as the new state, and purges the log up to the last entry that `meta` covers.
    fn install(self: Box<Self>, meta: &Meta) -> Result<(), StorageError>;
}
