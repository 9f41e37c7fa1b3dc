//! The state machine for an [`Application`], whose whole state is in memory. Snapshots are encoded from a clone of the
//! state, so that the lock is not held meanwhile.

use std::time::Instant;

use futures::future::BoxFuture;
use proto::raft::v1 as wire;
use runtime::BoxError;

use super::{Applied, Machine, Replicated, State, StateMachine, unreadable, whole};
use crate::log::store::Store;
use crate::snapshot::data::{Meta, Snapshot, SnapshotData};
use crate::transport::codec;
use crate::types::{ClusterId, Entry, Member, NodeId, StorageError, Work};

/// The state of a service. It is equal on all members, because they apply the same records in the same order.
///
/// `apply` may depend only on the state and the record. `restore` must return the state that `save` encoded. No entry
/// is applied during `clone`.
pub trait Application: Clone + Default + Send + 'static {
    /// Applies a record. An error stops the node, because its state would differ from the others.
    fn apply(&mut self, record: &[u8]) -> Result<(), BoxError>;
    /// Encodes the whole state.
    fn save(&self) -> Vec<u8>;
    /// Decodes a state that [`Application::save`] encoded.
    fn restore(saved: &[u8]) -> Result<Self, BoxError>;
}

fn restore<A: Application>(snapshot: wire::Snapshot) -> Result<State<A>, StorageError> {
    let meta = codec::read_meta(snapshot.meta.unwrap_or_default()).map_err(unreadable)?;
    Ok(State::at(&meta, A::restore(&snapshot.state).map_err(unreadable)?))
}

fn encode<A: Application>(state: &State<A>) -> wire::Snapshot {
    wire::Snapshot { meta: Some(codec::meta(&state.meta())), state: state.application.save().into() }
}

impl<A: Application> Machine<A> {
    /// Starts from the stored snapshot, if there is one.
    pub fn open(store: Store) -> Result<Self, StorageError> {
        let state = store.first_snapshot()?.map(restore).transpose()?;
        Ok(Self::new(state.unwrap_or_default(), store))
    }

    /// Returns a type-erased handle to this machine, for openraft.
    pub fn for_raft(&self) -> StateMachine {
        StateMachine::new(self.clone())
    }

    /// Returns a copy of the state.
    pub fn read(&self) -> A {
        self.state.lock().application.clone()
    }
}

impl<A: Application> Replicated for Machine<A> {
    fn applied(&self) -> Applied {
        self.state.lock().applied()
    }

    fn apply(&self, entries: Vec<Entry>) -> BoxFuture<'_, Result<(), StorageError>> {
        let applied = self.state.lock().apply(entries, A::apply);
        self.applied.notify_one();
        Box::pin(std::future::ready(applied))
    }

    fn build_snapshot(&self) -> BoxFuture<'_, Result<Snapshot, StorageError>> {
        Box::pin(async move {
            let began = Instant::now();
            let copy = self.state.lock().clone();
            let snapshot = self.compute(move || Ok(encode(&copy))).await?;
            self.store.save_snapshot(snapshot.clone(), false).await?;
            self.store.done(Work::Snapshot, began);
            whole(snapshot)
        })
    }

    fn install_snapshot(&self, meta: Meta, data: SnapshotData) -> BoxFuture<'_, Result<(), StorageError>> {
        Box::pin(async move {
            let began = Instant::now();
            let SnapshotData::Whole(state) = data else {
                return Err(StorageError::other("the snapshot is not that of an in-memory state"));
            };
            let received = wire::Snapshot { meta: Some(codec::meta(&meta)), state };
            let snapshot = received.clone();
            let restored = self.compute(move || restore(snapshot)).await?;
            // Finish pending appends first, so that entries that the snapshot replaces are not written after it.
            self.store.flush().await?;
            self.store.save_snapshot(received, true).await?;
            self.replace(restored);
            self.store.done(Work::Snapshot, began);
            Ok(())
        })
    }

    fn current_snapshot(&self) -> BoxFuture<'_, Result<Option<Snapshot>, StorageError>> {
        Box::pin(async move { self.store.snapshot().await?.map(whole).transpose() })
    }

    fn replace_cluster(&self, cluster: ClusterId, node: NodeId, me: &Member) -> Result<(), StorageError> {
        let mut state = self.state.lock();
        self.store.replay(state.last_applied, |entries| state.apply(entries, A::apply))?;
        state.leave_alone(node, me);
        self.store.replace_cluster(cluster, state.last_applied, Some(&encode(&state)))
    }
}
