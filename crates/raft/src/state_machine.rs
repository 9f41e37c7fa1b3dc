//! Raft's state machine: the service's state, and which entries it includes.
//!
//! One lock protects the state while a batch is applied.

pub mod durable;
mod in_memory;
mod on_disk;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use proto::raft::v1 as wire;
use runtime::BoxError;
use tokio::sync::Notify;

pub use self::in_memory::Application;
pub use self::on_disk::{Checkpoints, OnDisk};
use crate::log::store::Store;
use crate::snapshot::data::{Meta, Snapshot, SnapshotData};
use crate::transport::codec;
use crate::types::{ClusterId, Entry, LogId, Member, Membership, NodeId, StorageError, StoredMembership, Types};

/// Maximum number of entries that are applied in one batch. A durable state can write a checkpoint between two batches.
const APPLIED_AT_ONCE: usize = 32;

/// The last entry that a state includes, and the members at that entry.
type Applied = (Option<LogId>, StoredMembership);

#[derive(Clone, Debug, Default)]
struct State<A> {
    last_applied: Option<LogId>,
    membership: StoredMembership,
    application: A,
}

impl<A> State<A> {
    fn at(meta: &Meta, application: A) -> Self {
        Self { last_applied: meta.last_log_id, membership: meta.last_membership.clone(), application }
    }

    fn apply(
        &mut self,
        entries: Vec<Entry>,
        apply: impl Fn(&mut A, &[u8]) -> Result<(), BoxError>,
    ) -> Result<(), StorageError> {
        for entry in entries {
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(of) => self.membership = StoredMembership::new(Some(entry.log_id), of),
                EntryPayload::Normal(record) => {
                    let applied = apply(&mut self.application, &record.0);
                    applied.map_err(|e| io::Error::other(format!("cannot apply entry {}: {e}", entry.log_id)))?;
                }
            }
            self.last_applied = Some(entry.log_id);
        }
        Ok(())
    }

    fn applied(&self) -> Applied {
        (self.last_applied, self.membership.clone())
    }

    fn meta(&self) -> Meta {
        Meta { last_log_id: self.last_applied, last_membership: self.membership.clone() }
    }

    /// Rewrites the membership so that `node` is the only member.
    fn leave_alone(&mut self, node: NodeId, me: &Member) {
        let alone = Membership::from(BTreeMap::from([(node, me.clone())]));
        self.membership = StoredMembership::new(self.last_applied, alone);
    }
}

/// The service's state, which Raft writes. Clones share it.
#[derive(Debug)]
pub struct Machine<A> {
    state: Arc<Mutex<State<A>>>,
    applied: Arc<Notify>,
    store: Store,
}

impl<A> Clone for Machine<A> {
    fn clone(&self) -> Self {
        Self { state: self.state.clone(), applied: self.applied.clone(), store: self.store.clone() }
    }
}

impl<A> Machine<A> {
    fn new(state: State<A>, store: Store) -> Self {
        Self { state: Arc::new(Mutex::new(state)), applied: Arc::default(), store }
    }

    /// Calls `look` with the state under its lock, without copying it. No entry is applied meanwhile.
    ///
    /// `look` must not modify the replicated part of the state, that is, anything that a snapshot contains.
    pub fn with<T>(&self, look: impl FnOnce(&mut A) -> T) -> T {
        look(&mut self.state.lock().application)
    }

    /// Returns once entries were applied, or a snapshot was installed, since the last call. Only one caller may wait.
    pub async fn applied(&self) {
        self.applied.notified().await;
    }

    /// Swaps in a new state, and wakes the caller of `applied`. The old state is dropped after the lock is released.
    fn replace(&self, state: State<A>) {
        let old = std::mem::replace(&mut *self.state.lock(), state);
        self.applied.notify_one();
        drop(old);
    }

    async fn compute<T: Send + 'static>(
        &self,
        run: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        self.store.compute(run).await.map_err(io::Error::other)?
    }
}

fn unreadable(error: impl Display) -> StorageError {
    io::Error::new(io::ErrorKind::InvalidData, format!("cannot read the snapshot: {error}"))
}

/// Converts a stored snapshot, which has the whole state in one buffer, to openraft's type.
fn whole(snapshot: wire::Snapshot) -> Result<Snapshot, StorageError> {
    let meta = codec::read_meta(snapshot.meta.unwrap_or_default()).map_err(unreadable)?;
    Ok(Snapshot { meta, snapshot: SnapshotData::Whole(snapshot.state) })
}

/// The object-safe interface through which openraft drives either an in-memory or a durable state.
pub(crate) trait Replicated: Send + Sync + 'static {
    fn applied(&self) -> Applied;
    fn apply(&self, entries: Vec<Entry>) -> BoxFuture<'_, Result<(), StorageError>>;
    fn build_snapshot(&self) -> BoxFuture<'_, Result<Snapshot, StorageError>>;
    fn install_snapshot(&self, meta: Meta, data: SnapshotData) -> BoxFuture<'_, Result<(), StorageError>>;
    fn current_snapshot(&self) -> BoxFuture<'_, Result<Option<Snapshot>, StorageError>>;
    /// Applies the whole log, and turns the result into the state of the new cluster `cluster`, whose only member is
    /// `node`. See [`StateMachine::replace_cluster`].
    fn replace_cluster(&self, cluster: ClusterId, node: NodeId, me: &Member) -> Result<(), StorageError>;
}

/// What openraft needs of a [`Machine`]. Does not depend on the type of the service's state, so that openraft is
/// compiled only with this crate, and not with each service and its tests.
#[derive(Clone)]
pub struct StateMachine(Arc<dyn Replicated>);

impl StateMachine {
    pub(crate) fn new(state: impl Replicated) -> Self {
        Self(Arc::new(state))
    }

    /// Returns the latest membership in the log, whether or not it is committed. Blocks, so use it only during startup.
    pub(crate) fn last_members(&self, store: &Store) -> Result<Membership, StorageError> {
        let (applied, members) = self.0.applied();
        let mut last = members.membership().clone();
        store.replay(applied, |entries| {
            for entry in entries {
                if let EntryPayload::Membership(members) = entry.payload {
                    last = members;
                }
            }
            Ok(())
        })?;
        Ok(last)
    }

    /// Starts a new single-member cluster from this member's log, and returns its id. All entries are applied, because
    /// it is not known which of them were committed. Use it only during startup.
    pub(crate) fn replace_cluster(&self, node: NodeId, me: &Member) -> Result<ClusterId, StorageError> {
        let cluster = ClusterId::mint();
        self.0.replace_cluster(cluster, node, me)?;
        Ok(cluster)
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, StorageError> {
        self.0.build_snapshot().await
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<Applied, StorageError> {
        Ok(self.0.applied())
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), StorageError>
    where
        S: Stream<Item = Result<EntryResponder<Types>, StorageError>> + Unpin + OptionalSend,
    {
        let mut batches = entries.try_ready_chunks(APPLIED_AT_ONCE);
        while let Some(batch) = batches.try_next().await.map_err(|error| error.1)? {
            let (entries, responders): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            self.0.apply(entries).await?;
            responders.into_iter().flatten().for_each(|responder| responder.send(()));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &Meta, snapshot: SnapshotData) -> Result<(), StorageError> {
        self.0.install_snapshot(meta.clone(), snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, StorageError> {
        self.0.current_snapshot().await
    }
}

/// openraft's handle of a running node.
pub type Raft = openraft::Raft<Types, StateMachine>;
