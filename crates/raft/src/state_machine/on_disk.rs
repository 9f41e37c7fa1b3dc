//! Replicates a [`Durable`] state: applies entries, writes checkpoints, and converts a store of format 1.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::EntryPayload;
use prost::Message as _;
use proto::raft::v1 as wire;
use runtime::BoxError;
use tokio::sync::{Mutex, Notify};

use super::{Applied, Machine, Replicated, State, unreadable};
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

/// The checkpoint operations of a durable state, with the type of the state erased.
pub trait Checkpoints: Send + Sync {
    /// Waits until applied entries have made a checkpoint due. Only one caller may wait.
    fn grown(&self) -> BoxFuture<'_, ()>;
    /// Whether the unsaved changes exceed `UNSAVED_DUE`, and no checkpoint is in progress.
    fn is_due(&self) -> bool;
    /// Waits for any checkpoint in progress, and then writes another one.
    fn write(&self) -> BoxFuture<'_, Result<(), StorageError>>;
    /// Begins to receive a checkpoint. May block.
    fn receive(&self) -> Result<Box<dyn Arriving>, BoxError>;
}

/// The state machine for a [`Durable`] state. Clones share the state.
pub struct OnDisk<D: Durable> {
    pub machine: Machine<D>,
    volume: D::Volume,
    /// Held while a checkpoint is written or installed.
    writing: Arc<Mutex<()>>,
    grown: Arc<Notify>,
}

impl<D: Durable> Clone for OnDisk<D> {
    fn clone(&self) -> Self {
        Self {
            machine: self.machine.clone(),
            volume: self.volume.clone(),
            writing: self.writing.clone(),
            grown: self.grown.clone(),
        }
    }
}

impl<D: Durable> Machine<D> {
    /// Loads the state of a member that is not running, and applies all entries of its log. Writes no checkpoint.
    /// Blocks.
    #[allow(clippy::needless_pass_by_value, reason = "the store is closed at the end")]
    pub fn read_stopped(store: Store, volume: D::Volume) -> Result<D, StartError> {
        store.admit(D::FORMAT)?;
        let mut state = load::<D>(&store, &volume)?;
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
        OnDisk::new(Self::new(State::at(&meta, state), store), volume).replace_cluster(ClusterId::mint(), node, me)
    }
}

fn load<D: Durable>(store: &Store, volume: &D::Volume) -> Result<State<D>, StartError> {
    if store.format() > 1 {
        let state = D::open(volume).map_err(StartError::State)?;
        let last = last_checkpoint(&state)?.ok_or_else(|| unreadable("the state has no checkpoint"))?;
        return Ok(State::at(&last.meta, state));
    }
    let Some(snapshot) = store.first_snapshot()? else {
        return Ok(State::at(&Meta::default(), D::restore(volume, None).map_err(StartError::State)?));
    };
    let meta = codec::read_meta(snapshot.meta.unwrap_or_default()).map_err(unreadable)?;
    Ok(State::at(&meta, D::restore(volume, Some(&snapshot.state)).map_err(StartError::State)?))
}

fn last_checkpoint<D: Durable>(state: &D) -> Result<Option<Snapshot>, StorageError> {
    let Some((meta, parts)) = state.last_checkpoint() else { return Ok(None) };
    let meta = codec::read_meta(wire::SnapshotMeta::decode(meta).map_err(unreadable)?).map_err(unreadable)?;
    Ok(Some(Snapshot { meta, snapshot: SnapshotData::Outgoing { format: D::FORMAT, parts } }))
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
    ///
    /// A store of format 1 is converted at once if it has a snapshot. Otherwise it has only a log, or is blank, and its
    /// first applied entry converts it.
    pub fn open(store: Store, volume: D::Volume, node: NodeId) -> Result<Self, StartError> {
        let state = load(&store, &volume)?;
        let Some(applied) = state.last_applied else { return Ok(Self::new(Machine::new(state, store), volume)) };
        store.catch_up_with(applied, state.membership.voter_ids().eq([node]))?;
        let opened = Self::new(Machine::new(state, store), volume);
        opened.checkpoint_if_needed()?;
        Ok(opened)
    }

    fn new(machine: Machine<D>, volume: D::Volume) -> Self {
        Self { machine, volume, writing: Arc::default(), grown: Arc::default() }
    }

    /// Runs `write` on a blocking thread, serialized with all other writes of checkpoints. Once started, it runs
    /// to completion even if the caller is cancelled.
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

    fn checkpoint(&self) -> Result<(), StorageError> {
        let began = Instant::now();
        let write = {
            let mut state = self.machine.state.lock();
            let meta = encode(&state.meta());
            state.application.begin_checkpoint(meta)
        };
        let written = write().map_err(unwritten)?;
        self.machine.with(|state| state.end_checkpoint(written));
        self.machine.store.done(Work::Snapshot, began);
        self.convert_store()
    }

    /// Gives the store the format of the checkpoints, if it has an older one. The state must have a checkpoint.
    fn convert_store(&self) -> Result<(), StorageError> {
        if self.machine.store.format() < D::FORMAT { self.machine.store.raise_format(D::FORMAT) } else { Ok(()) }
    }

    /// Whether a checkpoint must be written before more entries are applied, because the store is not converted yet or
    /// too many changes are unsaved.
    fn needs_checkpoint(&self) -> bool {
        self.machine.store.format() < D::FORMAT || self.machine.with(|state| state.unsaved()) > UNSAVED_LIMIT
    }

    fn checkpoint_if_needed(&self) -> Result<(), StorageError> {
        if self.needs_checkpoint() { self.checkpoint() } else { Ok(()) }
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
            this.checkpoint()?;
            this.machine.with(|state| last_checkpoint(state))?.ok_or_else(|| unreadable("the state has no checkpoint"))
        }))
    }

    fn install_snapshot(&self, meta: Meta, data: SnapshotData) -> BoxFuture<'_, Result<(), StorageError>> {
        Box::pin(async move {
            let SnapshotData::Arrived(arrived) = data else {
                return Err(unwritten(format!("the data is not a checkpoint of format {}", D::FORMAT).into()));
            };
            let (store, began) = (&self.machine.store, Instant::now());
            // Finish pending appends first, so that entries that the snapshot replaces are not written after it.
            store.flush().await?;
            self.in_turn(move |_| arrived.install(&meta)).await?;
            store.done(Work::Snapshot, began);
            Ok(())
        })
    }

    fn current_snapshot(&self) -> BoxFuture<'_, Result<Option<Snapshot>, StorageError>> {
        Box::pin(async { self.machine.with(|state| last_checkpoint(state)) })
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
        self.checkpoint()?;
        store.replace_cluster(cluster, Replicated::applied(self).0, None)
    }
}

impl<D: Durable> Checkpoints for OnDisk<D> {
    fn grown(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.grown.notified())
    }

    fn is_due(&self) -> bool {
        self.machine.with(|state| state.unsaved()) > UNSAVED_DUE && self.writing.try_lock().is_ok()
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
        into.machine.replace(State::at(meta, state));
        into.convert_store()?;
        meta.last_log_id.map_or(Ok(()), |last| into.machine.store.replace_until(last))
    }
}
