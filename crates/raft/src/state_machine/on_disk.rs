//! Replicates a [`Durable`] state: applies entries, writes checkpoints and snapshots, and raises the store's format.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::EntryPayload;
use prost::Message as _;
use proto::raft::v1 as wire;
use runtime::BoxError;
use tokio::sync::{Mutex, Notify};

use super::{Applied, Machine, Replicated, State, unreadable, whole};
use crate::log::store::Store;
use crate::node::start_error::StartError;
use crate::snapshot::data::{Arriving, Meta, Snapshot, SnapshotData};
use crate::state_machine::durable::{Durable, Incoming};
use crate::transport::codec;
use crate::types::{ClusterId, Entry, Member, NodeId, StorageError, Work};

/// A checkpoint is due when the changes held in memory exceed this many bytes.
const UNSAVED_DUE: usize = 8 << 20;
/// Applying entries waits for a checkpoint when the changes held in memory exceed this many bytes.
const UNSAVED_LIMIT: usize = 32 << 20;
/// From format 2 on, a snapshot is due at the latest when this many bytes of log have been applied since the last one.
const LOG_DUE: u64 = 32 << 20;
/// The same threshold in format 1. If the last snapshot is larger than this, its size is the threshold.
const LOG_DUE_IN_FORMAT_1: u64 = 64 << 20;

/// The checkpoint operations of a durable state, with the type of the state erased.
pub trait Checkpoints: Send + Sync {
    /// Waits until applied entries have made a checkpoint due. Only one caller may wait.
    fn grown(&self) -> BoxFuture<'_, ()>;
    /// Whether the unsaved changes exceed `UNSAVED_DUE`, and no checkpoint is in progress.
    fn is_due(&self) -> bool;
    /// Returns after how many bytes of log a snapshot should be taken. From format 2 on, `max` caps the result.
    fn log_limit(&self, max: u64) -> u64;
    /// Waits for any checkpoint in progress, and writes another one if the unsaved changes still exceed `UNSAVED_DUE`.
    fn free_memory(&self) -> BoxFuture<'_, Result<(), StorageError>>;
    /// Waits for any checkpoint in progress, and then writes a checkpoint, or a snapshot in format 1.
    fn write(&self) -> BoxFuture<'_, Result<(), StorageError>>;
    /// Begins to receive a checkpoint. May block.
    fn receive(&self) -> Result<Box<dyn Arriving>, BoxError>;
}

/// The state machine for a [`Durable`] state. Clones share the state.
pub struct OnDisk<D: Durable> {
    pub machine: Machine<D>,
    volume: D::Volume,
    /// Held while a checkpoint or a snapshot is written or installed.
    writing: Arc<Mutex<()>>,
    grown: Arc<Notify>,
    /// Size of the last snapshot in format 1.
    snapshot_bytes: Arc<AtomicU64>,
}

impl<D: Durable> Clone for OnDisk<D> {
    fn clone(&self) -> Self {
        Self {
            machine: self.machine.clone(),
            volume: self.volume.clone(),
            writing: self.writing.clone(),
            grown: self.grown.clone(),
            snapshot_bytes: self.snapshot_bytes.clone(),
        }
    }
}

impl<D: Durable> Machine<D> {
    /// Loads the state of a member that is not running, and applies all entries of its log. Writes no checkpoint.
    /// Blocks.
    #[allow(clippy::needless_pass_by_value, reason = "the store is closed at the end")]
    pub fn read_stopped(store: Store, volume: D::Volume) -> Result<D, StartError> {
        store.admit(D::NEWEST_FORMAT)?;
        let (mut state, _) = load::<D>(&store, &volume)?;
        store.replay(state.last_applied, |entries| {
            let next = state.last_applied.map_or(0, |id| id.index + 1);
            if entries.first().is_some_and(|first| first.log_id.index != next) {
                return Err(unreadable(
                    "the log does not continue the checkpoint: they were copied at different times",
                ));
            }
            state.apply(entries, D::apply)
        })?;
        Ok(state.application)
    }

    /// Initializes an empty store, offline, as a new cluster that has `state` and whose only member is `me`. Blocks.
    pub fn bootstrap_stopped(store: Store, volume: D::Volume, state: D, me: &Member) -> Result<(), StorageError> {
        let node = store.identify()?.node;
        let meta = Meta { last_log_id: Some(codec::id_of(0, 0, 0)), ..Meta::default() };
        OnDisk::new(Self::new(State::at(&meta, state), store), volume, 0).replace_cluster(ClusterId::mint(), node, me)
    }
}

/// Returns the state, and the size of its snapshot in format 1.
fn load<D: Durable>(store: &Store, volume: &D::Volume) -> Result<(State<D>, u64), StartError> {
    if store.format() > 1 {
        let state = D::open(volume).map_err(StartError::State)?;
        let (meta, _) = last_checkpoint(&state)?;
        return Ok((State::at(&meta, state), 0));
    }
    let Some(snapshot) = store.first_snapshot()? else {
        return Ok((State::at(&Meta::default(), D::restore(volume, None).map_err(StartError::State)?), 0));
    };
    let meta = codec::read_meta(snapshot.meta.unwrap_or_default()).map_err(unreadable)?;
    let state = D::restore(volume, Some(&snapshot.state)).map_err(StartError::State)?;
    Ok((State::at(&meta, state), snapshot.state.len() as u64))
}

fn last_checkpoint<D: Durable>(state: &D) -> Result<(Meta, SnapshotData), StorageError> {
    let (meta, parts) = state.last_checkpoint().ok_or_else(|| unreadable("the state has no checkpoint"))?;
    let meta = codec::read_meta(wire::SnapshotMeta::decode(meta).map_err(unreadable)?).map_err(unreadable)?;
    Ok((meta, SnapshotData::Outgoing { format: state.format(), parts }))
}

fn encode(meta: &Meta) -> Bytes {
    codec::meta(meta).encode_to_vec().into()
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
fn unwritten(error: BoxError) -> StorageError {
    StorageError::other(format!("cannot write the snapshot: {}", runtime::error_chain(&*error)))
}

impl<D: Durable> OnDisk<D> {
    /// Starts from the last snapshot. Blocks.
    pub fn open(store: Store, volume: D::Volume, node: NodeId) -> Result<Self, StartError> {
        let (state, snapshot_bytes) = load(&store, &volume)?;
        if let Some(applied) = state.last_applied {
            store.catch_up_with(applied, state.membership.voter_ids().eq([node]))?;
        }
        Ok(Self::new(Machine::new(state, store), volume, snapshot_bytes))
    }

    fn new(machine: Machine<D>, volume: D::Volume, snapshot_bytes: u64) -> Self {
        let snapshot_bytes = Arc::new(snapshot_bytes.into());
        Self { machine, volume, writing: Arc::default(), grown: Arc::default(), snapshot_bytes }
    }

    /// Runs `write` on a blocking thread, serialized with all other writes of checkpoints and snapshots. Once started,
    /// it runs to completion even if the caller is cancelled.
    async fn in_turn<T: Send + 'static>(
        &self,
        write: impl FnOnce(&Self) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let (guard, this) = (self.writing.clone().lock_owned().await, self.clone());
        let write = move || {
            let _guard = guard;
            write(&this)
        };
        self.machine.compute(write).await
    }

    /// Writes a checkpoint. If its format is above that of the store, raises the store's.
    fn checkpoint(&self) -> Result<(), StorageError> {
        let began = Instant::now();
        let (format, write) = {
            let mut state = self.machine.state.lock();
            let meta = encode(&state.meta());
            (state.application.format(), state.application.begin_checkpoint(meta))
        };
        let written = write().map_err(unwritten)?;
        self.machine.with(|state| state.end_checkpoint(written));
        self.machine.store.done(Work::Snapshot, began);
        self.raise(format)
    }

    fn raise(&self, format: u32) -> Result<(), StorageError> {
        if format > self.machine.store.format() {
            self.machine.store.raise_format(format)?;
            tracing::info!(format, "the format of the store is raised");
        }
        Ok(())
    }

    /// Whether a checkpoint must be written before more entries are applied, because a record has raised the format or
    /// too many changes are unsaved.
    fn needs_checkpoint(&self) -> bool {
        self.machine.with(|state| state.format() > self.machine.store.format() || state.unsaved() > UNSAVED_LIMIT)
    }

    fn checkpoint_if_needed(&self) -> Result<(), StorageError> {
        if self.needs_checkpoint() { self.checkpoint() } else { Ok(()) }
    }

    /// Encodes the state in format 1. In a later format writes a checkpoint instead.
    fn save(&self) -> Result<Option<wire::Snapshot>, StorageError> {
        let (meta, save) = {
            let state = self.machine.state.lock();
            (state.meta(), (state.application.format() == 1).then(|| state.application.save()))
        };
        let Some(save) = save else { return self.checkpoint().map(|()| None) };
        Ok(Some(wire::Snapshot { meta: Some(codec::meta(&meta)), state: save().map_err(unwritten)?.into() }))
    }

    fn store_snapshot(&self, snapshot: &wire::Snapshot, received: bool) -> Result<(), StorageError> {
        self.snapshot_bytes.store(snapshot.state.len() as u64, Ordering::Relaxed);
        self.machine.store.write_snapshot(snapshot, received)
    }

    fn checkpoint_as_snapshot(&self) -> Result<Snapshot, StorageError> {
        let (meta, data) = self.machine.with(|state| last_checkpoint(state))?;
        Ok(Snapshot { meta, snapshot: data })
    }

    fn install(&self, meta: &Meta, data: SnapshotData) -> Result<(), StorageError> {
        match data {
            SnapshotData::Arrived(arrived) => arrived.install(meta),
            SnapshotData::Whole(state) if self.machine.store.format() == 1 => {
                let restored = D::restore(&self.volume, Some(&state)).map_err(unwritten)?;
                self.store_snapshot(&wire::Snapshot { meta: Some(codec::meta(meta)), state }, true)?;
                self.machine.replace(State::at(meta, restored));
                Ok(())
            }
            SnapshotData::Whole(_) | SnapshotData::Outgoing { .. } => {
                Err(unwritten(format!("the data is not a checkpoint of format {}", self.machine.store.format()).into()))
            }
        }
    }
}

impl<D: Durable> Replicated for OnDisk<D> {
    fn applied(&self) -> Applied {
        self.machine.state.lock().applied()
    }

    fn apply(&self, entries: Vec<Entry>) -> BoxFuture<'_, Result<(), StorageError>> {
        let record = |entry: &Entry| match &entry.payload {
            EntryPayload::Normal(record) => Some(record.0.clone()),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        };
        Box::pin(async move {
            let records: Vec<_> = entries.iter().filter_map(record).collect();
            if let Some(prefetch) = self.machine.with(|state| state.prefetch(&records)) {
                self.machine.compute(move || prefetch().map_err(unreadable)).await?;
            }
            self.machine.state.lock().apply(entries, D::apply)?;
            self.machine.applied.notify_one();
            if self.needs_checkpoint() {
                self.in_turn(Self::checkpoint_if_needed).await?;
            } else if self.is_due() {
                self.grown.notify_one();
            }
            Ok(())
        })
    }

    fn build_snapshot(&self) -> BoxFuture<'_, Result<Snapshot, StorageError>> {
        Box::pin(self.in_turn(|this| {
            let began = Instant::now();
            let Some(snapshot) = this.save()? else { return this.checkpoint_as_snapshot() };
            this.store_snapshot(&snapshot, false)?;
            this.machine.store.done(Work::Snapshot, began);
            whole(snapshot)
        }))
    }

    fn install_snapshot(&self, meta: Meta, data: SnapshotData) -> BoxFuture<'_, Result<(), StorageError>> {
        Box::pin(async move {
            let (store, began) = (&self.machine.store, Instant::now());
            // Finish pending appends first, so that entries that the snapshot replaces are not written after it.
            store.flush().await?;
            self.in_turn(move |this| this.install(&meta, data)).await?;
            store.done(Work::Snapshot, began);
            Ok(())
        })
    }

    fn current_snapshot(&self) -> BoxFuture<'_, Result<Option<Snapshot>, StorageError>> {
        Box::pin(async move {
            // The format may be raised concurrently, so decide by the stored snapshot. Without metadata it is only the
            // placeholder that a format upgrade leaves.
            let stored = self.machine.store.snapshot().await?;
            let current = |stored: wire::Snapshot| match stored.meta {
                Some(_) => whole(stored),
                None => self.checkpoint_as_snapshot(),
            };
            stored.map(current).transpose()
        })
    }

    fn replace_cluster(&self, cluster: ClusterId, node: NodeId, me: &Member) -> Result<(), StorageError> {
        let Machine { state, store, .. } = &self.machine;
        // Switch the cluster id first. The checkpoints below include entries that the old cluster may not have
        // committed, so the node must not rejoin that cluster after a crash.
        store.set_cluster(cluster)?;
        store.replay(Replicated::applied(self).0, |entries| {
            state.lock().apply(entries, D::apply)?;
            self.checkpoint_if_needed()
        })?;
        state.lock().leave_alone(node, me);
        let snapshot = self.save()?;
        store.replace_cluster(cluster, Replicated::applied(self).0, snapshot.as_ref())
    }
}

impl<D: Durable> Checkpoints for OnDisk<D> {
    fn grown(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.grown.notified())
    }

    fn is_due(&self) -> bool {
        self.machine.with(|state| state.unsaved()) > UNSAVED_DUE && self.writing.try_lock().is_ok()
    }

    fn log_limit(&self, max: u64) -> u64 {
        let in_format_1 = LOG_DUE_IN_FORMAT_1.max(self.snapshot_bytes.load(Ordering::Relaxed));
        if self.machine.store.format() == 1 { in_format_1 } else { LOG_DUE.min(max) }
    }

    fn free_memory(&self) -> BoxFuture<'_, Result<(), StorageError>> {
        Box::pin(self.in_turn(|this| {
            if this.machine.with(|state| state.unsaved()) > UNSAVED_DUE { this.checkpoint() } else { Ok(()) }
        }))
    }

    fn write(&self) -> BoxFuture<'_, Result<(), StorageError>> {
        Box::pin(async { self.build_snapshot().await.map(drop) })
    }

    fn receive(&self) -> Result<Box<dyn Arriving>, BoxError> {
        Ok(Box::new(Receiving { incoming: D::receive(&self.volume)?, into: self.clone() }))
    }
}

struct Receiving<D: Durable> {
    incoming: Box<dyn Incoming<D>>,
    into: OnDisk<D>,
}

impl<D: Durable> Arriving for Receiving<D> {
    fn add(&mut self, part: Bytes) -> Result<(), BoxError> {
        self.incoming.add(part)
    }

    fn install(self: Box<Self>, meta: &Meta) -> Result<(), StorageError> {
        let Self { incoming, into } = *self;
        let state = incoming.finish(encode(meta)).map_err(unwritten)?;
        let format = state.format();
        // Replace the state before raising the format, so that a reader that sees the new format also finds the
        // checkpoint.
        into.machine.replace(State::at(meta, state));
        into.raise(format)?;
        meta.last_log_id.map_or(Ok(()), |last| into.machine.store.replace_until(last))
    }
}
