//! The content of a snapshot, as openraft passes it between the state and the network.

use std::fmt;

use bytes::Bytes;
use runtime::BoxError;

use crate::state_machine::durable::Parts;
use crate::types::{StorageError, Types};

/// Which entries a snapshot includes.
pub type Meta = openraft::type_config::alias::SnapshotMetaOf<Types>;
/// A snapshot, as openraft takes it.
pub type Snapshot = openraft::type_config::alias::SnapshotOf<Types, SnapshotData>;

/// The content of a snapshot.
pub enum SnapshotData {
    /// The whole state, in format 1.
    Whole(Bytes),
    /// A checkpoint of this member.
    Outgoing {
        /// Format of the state.
        format: u32,
        /// Its content, which is not read yet.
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

/// A checkpoint that arrives, for a state of any type. All calls may block.
pub trait Arriving: Send {
    /// Adds the next part.
    fn add(&mut self, part: Bytes) -> Result<(), BoxError>;
    /// Replaces the state, and the log up to the last entry of `meta`.
    fn install(self: Box<Self>, meta: &Meta) -> Result<(), StorageError>;
}
