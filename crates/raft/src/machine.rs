//! Raft's state machine: the service's state in memory, with snapshots in the store.
//!
//! One lock protects the state while a batch is applied. Snapshots are encoded from a copy, without the lock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use openraft::storage::{RaftStateMachine, Snapshot};
use openraft::{
    AnyError, Entry, EntryPayload, LogId, Membership, OptionalSend, RaftSnapshotBuilder, SnapshotMeta, StorageIOError,
    StoredMembership,
};
use parking_lot::Mutex;
use proto::raft::v1 as wire;
use runtime::BoxError;
use tokio::sync::Notify;

use crate::codec;
use crate::store::Store;
use crate::types::{ClusterId, Member, NodeId, StorageError, Types, Work};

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

#[derive(Clone, Debug, Default)]
struct State<A> {
    last_applied: Option<LogId<NodeId>>,
    membership: StoredMembership<NodeId, Member>,
    application: A,
}

impl<A: Application> State<A> {
    fn apply(&mut self, entry: Entry<Types>) -> Result<(), StorageError> {
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(of) => self.membership = StoredMembership::new(Some(entry.log_id), of),
            EntryPayload::Normal(record) => {
                let applied = self.application.apply(&record.0);
                applied.map_err(|e| StorageIOError::apply(entry.log_id, AnyError::error(e)))?;
            }
        }
        self.last_applied = Some(entry.log_id);
        Ok(())
    }

    fn restore(snapshot: wire::Snapshot) -> Result<(Self, SnapshotMeta<NodeId, Member>), StorageError> {
        let unreadable = |e: AnyError| StorageIOError::read_snapshot(None, e);
        let meta = codec::read_meta(snapshot.meta.unwrap_or_default()).map_err(|e| unreadable(AnyError::error(e)))?;
        let application = A::restore(&snapshot.state).map_err(|e| unreadable(AnyError::error(e)))?;
        let state = Self { last_applied: meta.last_log_id, membership: meta.last_membership.clone(), application };
        Ok((state, meta))
    }

    fn meta(&self) -> SnapshotMeta<NodeId, Member> {
        let (term, index) = self.last_applied.map_or((0, 0), |id| (id.leader_id.term, id.index));
        SnapshotMeta {
            last_log_id: self.last_applied,
            last_membership: self.membership.clone(),
            snapshot_id: format!("{term}-{index}"),
        }
    }

    fn snapshot(&self) -> wire::Snapshot {
        wire::Snapshot { meta: Some(codec::meta(&self.meta())), state: self.application.save().into() }
    }
}

/// The service's state. Raft writes it, and others read copies.
#[derive(Clone, Debug)]
pub struct Machine<A> {
    state: Arc<Mutex<State<A>>>,
    applied: Arc<Notify>,
    store: Store,
}

/// What openraft needs of a [`Machine`]. Does not depend on the type of the service's state, so that openraft is
/// compiled only with this crate, and not with each service and its tests.
#[derive(Clone)]
pub struct StateMachine {
    state: Arc<dyn Replicated>,
    applied: Arc<Notify>,
    store: Store,
}

type Encoded = (SnapshotMeta<NodeId, Member>, wire::Snapshot);

trait Replicated: Send + Sync {
    fn applied(&self) -> (Option<LogId<NodeId>>, StoredMembership<NodeId, Member>);
    fn apply(&self, entries: &mut dyn Iterator<Item = Entry<Types>>) -> Result<Vec<()>, StorageError>;
    /// Copies the state. The result encodes the copy.
    fn copy(&self) -> Box<dyn FnOnce() -> Encoded + Send>;
    /// Decodes a snapshot. The result replaces the state by it.
    fn restore(self: Arc<Self>, snapshot: wire::Snapshot) -> Result<Box<dyn FnOnce() + Send>, StorageError>;
}

impl<A: Application> Replicated for Mutex<State<A>> {
    fn applied(&self) -> (Option<LogId<NodeId>>, StoredMembership<NodeId, Member>) {
        let state = self.lock();
        (state.last_applied, state.membership.clone())
    }

    fn apply(&self, entries: &mut dyn Iterator<Item = Entry<Types>>) -> Result<Vec<()>, StorageError> {
        let mut state = self.lock();
        entries.map(|entry| state.apply(entry)).collect()
    }

    fn copy(&self) -> Box<dyn FnOnce() -> Encoded + Send> {
        let state = self.lock().clone();
        Box::new(move || (state.meta(), state.snapshot()))
    }

    fn restore(self: Arc<Self>, snapshot: wire::Snapshot) -> Result<Box<dyn FnOnce() + Send>, StorageError> {
        let (state, _) = State::restore(snapshot)?;
        Ok(Box::new(move || *self.lock() = state))
    }
}

impl<A: Application> Machine<A> {
    /// Starts from the stored snapshot, if there is one.
    pub fn open(store: Store) -> Result<Self, StorageError> {
        let state = match store.first_snapshot()? {
            Some(snapshot) => State::restore(snapshot)?.0,
            None => State::default(),
        };
        Ok(Self { state: Arc::new(Mutex::new(state)), applied: Arc::default(), store })
    }

    /// The same machine for openraft.
    pub fn for_raft(&self) -> StateMachine {
        StateMachine { state: self.state.clone(), applied: self.applied.clone(), store: self.store.clone() }
    }

    /// Returns a copy of the state.
    pub fn read(&self) -> A {
        self.state.lock().application.clone()
    }

    /// Gives access to a state that is too large to be copied. No entry is applied meanwhile.
    ///
    /// `look` must not change anything that [`Application::save`] encodes.
    pub fn with<T>(&self, look: impl FnOnce(&mut A) -> T) -> T {
        look(&mut self.state.lock().application)
    }

    /// Returns once entries were applied since the last call. Only one caller may wait.
    pub async fn applied(&self) {
        self.applied.notified().await;
    }

    /// The members at the end of the log. Only for the start, when blocking is allowed.
    pub(crate) fn last_members(&self) -> Result<Membership<NodeId, Member>, StorageError> {
        let state = self.state.lock();
        let next = state.last_applied.map_or(0, |id| id.index + 1);
        let entries = self.store.entries(next.., usize::MAX).map_err(|e| StorageIOError::read_logs(&e))?;
        let members =
            |entry: Entry<Types>| if let EntryPayload::Membership(of) = entry.payload { Some(of) } else { None };
        Ok(entries.into_iter().rev().find_map(members).unwrap_or_else(|| state.membership.membership().clone()))
    }

    /// Starts a new cluster with only this member and its whole log. All entries count, because it is not known which
    /// were committed.
    pub(crate) fn replace_cluster(&self, node: NodeId, me: &Member) -> Result<ClusterId, StorageError> {
        let mut state = self.state.lock();
        let next = state.last_applied.map_or(0, |id| id.index + 1);
        let entries = self.store.entries(next.., usize::MAX).map_err(|e| StorageIOError::read_logs(&e))?;
        for entry in entries {
            state.apply(entry)?;
        }
        let alone = Membership::new(vec![[node].into()], BTreeMap::from([(node, me.clone())]));
        state.membership = StoredMembership::new(state.last_applied, alone);
        let cluster = ClusterId::mint();
        self.store.replace_cluster(cluster, &state.snapshot())?;
        Ok(cluster)
    }
}

fn encoding_failed(error: &tokio::task::JoinError) -> StorageError {
    StorageIOError::read_state_machine(error).into()
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, StorageError> {
        let began = Instant::now();
        let encode = self.state.copy();
        let (meta, snapshot) = self.store.compute(encode).await.map_err(|e| encoding_failed(&e))?;
        let data = snapshot.state.clone();
        self.store.save_snapshot(snapshot, false).await?;
        self.store.done(Work::Snapshot, began);
        Ok(Snapshot { meta, snapshot: Box::new(data) })
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<NodeId>>, StoredMembership<NodeId, Member>), StorageError> {
        Ok(self.state.applied())
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, StorageError>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let applied = self.state.apply(&mut entries.into_iter());
        self.applied.notify_one();
        applied
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Bytes>, StorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<NodeId, Member>,
        snapshot: Box<Bytes>,
    ) -> Result<(), StorageError> {
        let began = Instant::now();
        let received = wire::Snapshot { meta: Some(codec::meta(meta)), state: *snapshot };
        let (state, snapshot) = (self.state.clone(), received.clone());
        let restored = self.store.compute(move || state.restore(snapshot)).await;
        let replace = restored.map_err(|e| encoding_failed(&e))??;
        self.store.save_snapshot(received, true).await?;
        replace();
        self.applied.notify_one();
        self.store.done(Work::Snapshot, began);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>, StorageError> {
        let Some(snapshot) = self.store.snapshot().await? else { return Ok(None) };
        let meta = codec::read_meta(snapshot.meta.unwrap_or_default());
        let meta = meta.map_err(|e| StorageIOError::read_snapshot(None, &e))?;
        Ok(Some(Snapshot { meta, snapshot: Box::new(snapshot.state) }))
    }
}
