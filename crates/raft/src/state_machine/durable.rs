//! A state that keeps itself on disk, because it may be larger than memory.
//!
//! A cluster begins in format 1, in which the [`Store`](crate::Store) has a snapshot of the whole state, as for an
//! [`Application`](crate::Application). A record raises the format. From format 2 on, the state's own checkpoints are
//! the snapshots.

use bytes::Bytes;
use runtime::BoxError;

/// Work that may wait for a disk. It runs on a blocking thread, while records are applied.
pub type Task<T> = Box<dyn FnOnce() -> Result<T, BoxError> + Send>;

/// A checkpoint on its way to another member. Each part has about a megabyte, and none is empty. Reading may block.
pub type Parts = Box<dyn Iterator<Item = Result<Bytes, BoxError>> + Send>;

/// The state of a service. It is equal on all members, because they apply the same records in the same order.
///
/// `meta` says which entries a checkpoint includes. The state stores it with the checkpoint, and does not read it.
pub trait Durable: Send + Sized + 'static {
    /// Where a member keeps its state.
    type Volume: Clone + Send + Sync + 'static;
    /// A checkpoint that is on the volume.
    type Checkpoint: Send + 'static;
    /// The newest format that this release reads.
    const NEWEST_FORMAT: u32;

    /// Opens the last checkpoint. Fails if there is none.
    fn open(volume: &Self::Volume) -> Result<Self, BoxError>;
    /// Begins in format 1, empty or with what [`Durable::save`] encoded. Earlier checkpoints do not count.
    fn restore(volume: &Self::Volume, saved: Option<&[u8]>) -> Result<Self, BoxError>;
    /// Begins to receive a checkpoint of another member.
    fn receive(volume: &Self::Volume) -> Result<Box<dyn Incoming<Self>>, BoxError>;

    /// The format that the applied records have set.
    fn format(&self) -> u32;
    /// Reads ahead what these records need, if they might otherwise wait for the disk.
    fn prefetch(&self, records: &[Bytes]) -> Option<Task<()>>;
    /// Applies a record. An error stops the node, because its state would differ from the others.
    fn apply(&mut self, record: &[u8]) -> Result<(), BoxError>;
    /// Bytes of memory that the end of a checkpoint would free, including those of a running one.
    fn unsaved(&self) -> usize;

    /// Encodes the state as it is now, in format 1.
    fn save(&self) -> Task<Vec<u8>>;
    /// Writes the state as it is now. After a crash the volume has this checkpoint or the one before. Only one may be
    /// under way.
    fn begin_checkpoint(&mut self, meta: Bytes) -> Task<Self::Checkpoint>;
    /// Takes the result of [`Durable::begin_checkpoint`].
    fn end_checkpoint(&mut self, written: Self::Checkpoint);
    /// `meta` and content of the last checkpoint, without waiting for the disk. Later ones do not change the parts.
    fn last_checkpoint(&self) -> Option<(Bytes, Parts)>;
}

/// A checkpoint that arrives. Dropping it removes what has arrived. Both calls may block.
pub trait Incoming<S>: Send {
    /// Adds the next of the [`Parts`].
    fn add(&mut self, part: Bytes) -> Result<(), BoxError>;
    /// Makes it the last checkpoint of the volume, also after a crash.
    fn finish(self: Box<Self>, meta: Bytes) -> Result<S, BoxError>;
}
