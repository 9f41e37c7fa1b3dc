//! The interface of a state machine that persists itself on disk, because it may be larger than memory.
//!
//! The state's own *checkpoints*, which write the applied changes to its volume, serve as Raft's snapshots. A
//! [`Store`](crate::Store) of format 1, which may have a snapshot of the whole state, is converted when the first
//! checkpoint is written.

use bytes::Bytes;
use runtime::BoxError;

/// Work that may block on the disk. It runs on a blocking thread without the state's lock, so records can be applied
/// meanwhile.
pub type Task<T> = Box<dyn FnOnce() -> Result<T, BoxError> + Send>;

/// The content of a checkpoint as a sequence of parts, for sending to another member. Each part has about a megabyte,
/// and none is empty. Iterating may block.
pub type Parts = Box<dyn Iterator<Item = Result<Bytes, BoxError>> + Send>;

/// The state of a service. It is equal on all members, because they apply the same records in the same order.
///
/// The `meta` bytes in these methods say which log entries a checkpoint covers. The state stores them with the
/// checkpoint, and treats them as opaque.
pub trait Durable: Send + Sized + 'static {
    /// Where a member keeps its state.
    type Volume: Clone + Send + Sync + 'static;
    /// A checkpoint that is on the volume.
    type Checkpoint: Send + 'static;
    /// The storage format of the checkpoints, which is at least 2.
    const FORMAT: u32;

    /// Opens the last checkpoint. Fails if there is none.
    fn open(volume: &Self::Volume) -> Result<Self, BoxError>;
    /// Creates a state that is empty, or has the `saved` snapshot of a store in format 1. Any checkpoints on the volume
    /// are ignored.
    fn restore(volume: &Self::Volume, saved: Option<&[u8]>) -> Result<Self, BoxError>;
    /// Begins to receive a checkpoint of another member.
    fn receive(volume: &Self::Volume) -> Result<Box<dyn Incoming<Self>>, BoxError>;

    /// Returns a task that preloads the data that these records need, or `None` if applying them will not wait for the
    /// disk.
    fn prefetch(&self, records: &[Bytes]) -> Option<Task<()>>;
    /// Applies a record. An error stops the node, because its state would differ from the others.
    fn apply(&mut self, record: &[u8]) -> Result<(), BoxError>;
    /// Returns the bytes of memory held by changes that no finished checkpoint has yet, including those that a running
    /// checkpoint is writing.
    fn unsaved(&self) -> usize;

    /// Returns a task that writes the current state as a checkpoint. After a crash, the volume must have either this
    /// checkpoint or the previous one. Only one checkpoint may be in progress at a time.
    fn begin_checkpoint(&mut self, meta: Bytes) -> Task<Self::Checkpoint>;
    /// Completes a checkpoint with the result of the task from [`Durable::begin_checkpoint`].
    fn end_checkpoint(&mut self, written: Self::Checkpoint);
    /// Returns the `meta` and the content of the last checkpoint, without blocking. Later checkpoints must not change
    /// the returned parts.
    fn last_checkpoint(&self) -> Option<(Bytes, Parts)>;
}

/// A checkpoint that is being received from the leader. Dropping it deletes the received parts. Both methods may block.
pub trait Incoming<S>: Send {
    /// Adds the next of the [`Parts`].
    fn add(&mut self, part: Bytes) -> Result<(), BoxError>;
    /// Durably makes the received checkpoint the volume's current one, and returns the state that it holds.
    fn finish(self: Box<Self>, meta: Bytes) -> Result<S, BoxError>;
}
