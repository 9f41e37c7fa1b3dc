//! [`Node`], the handle through which a service proposes records and queries its member of the Raft cluster.
//!
//! The submodules cover the node's lifecycle from `start` to `stopping`, and the background `tasks` that it needs.

pub mod options;
pub mod start;
pub mod start_error;
pub mod status;
pub mod stopping;
pub mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use runtime::BoxError;
use tokio::sync::watch;
use tokio::task::JoinError;
use tokio::time::Instant;
use tonic::Status as Refusal;

use crate::election::liveness::Liveness;
use crate::election::write_gate::WriteGate;
use crate::log::store::{Origin, Store};
use crate::membership::local_node::LocalNode;
use crate::node::options::Options;
use crate::node::status::{Leadership, Status};
use crate::state_machine::{Checkpoints, Raft};
use crate::transport::network::Peers;
use crate::transport::service::PeerService;
use crate::types::{ClusterId, Contact, Member, Metrics, NodeId, Record, Types};
use crate::{MAX_RECORD, VOTER_LEASE};

/// Why a record was not committed.
#[derive(Debug, thiserror::Error)]
pub enum NotReplicated {
    /// This node accepts no writes, because it is transferring leadership or is about to stop.
    #[error("leadership is being handed over")]
    HandingOver,
    /// The record exceeds [`MAX_RECORD`], and would delay all other records.
    #[error("a record of {bytes} bytes is above the limit of {MAX_RECORD}")]
    TooLarge {
        /// Size of the record.
        bytes: usize,
    },
    /// openraft refused the write, usually because this node is not the leader.
    #[error("record was not committed")]
    Raft(#[source] Box<RaftError<Types, ClientWriteError<Types>>>),
}

/// A running node. Clones share it.
#[derive(Clone)]
pub struct Node {
    options: Arc<Options>,
    peers: Peers,
    service: PeerService,
    leadership: watch::Receiver<Leadership>,
    durable: Option<Arc<dyn Checkpoints>>,
    postpones_checkpoints: Arc<AtomicBool>,
}

impl Node {
    pub(crate) fn new(
        options: Options,
        peers: Peers,
        service: PeerService,
        leadership: watch::Receiver<Leadership>,
        durable: Option<Arc<dyn Checkpoints>>,
    ) -> Self {
        Self { options: Arc::new(options), peers, service, leadership, durable, postpones_checkpoints: Arc::default() }
    }

    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) fn local(&self) -> &LocalNode {
        &self.peers.local
    }

    pub(crate) fn liveness(&self) -> &Liveness {
        &self.peers.liveness
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) fn store(&self) -> &Store {
        &self.peers.store
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.service.raft
    }

    pub(crate) fn gate(&self) -> &WriteGate {
        &self.service.gate
    }

    pub(crate) fn metrics(&self) -> Metrics {
        self.raft().metrics().borrow_watched().clone()
    }

    /// Returns the handler for requests from other members. The caller must expose it on the Raft port.
    pub fn service(&self) -> PeerService {
        self.service.clone()
    }

    /// Node id of this node. It changes whenever the node loses its log.
    pub fn number(&self) -> NodeId {
        self.local().id
    }

    /// Name and address of this node.
    pub fn member(&self) -> &Member {
        &self.local().member
    }

    /// Returns a watch channel that is updated whenever this node gains or loses leadership.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Returns when this node's leader lease expires, or `None` if it holds no valid lease.
    pub fn leads_until(&self) -> Option<Instant> {
        self.liveness().leads_until(&self.raft().metrics().borrow_watched())
    }

    /// Returns a summary of this node's Raft state for operators.
    pub fn status(&self) -> Status {
        Status::read(&self.raft().metrics().borrow_watched(), self.liveness(), self.local(), self.store().is_torn())
    }

    /// Whether this member is ready, so that a rolling update may stop the next one.
    ///
    /// It is ready if it leads, or if it is a voter that has caught up with the leader. It is also ready if no leader
    /// can be expected, because only the next step of the rollout may then bring one. That does not apply to a member
    /// that has lost the use of its log and has not rejoined yet.
    pub fn is_ready(&self) -> bool {
        let (status, metrics) = (self.status(), self.metrics());
        let (applied, members) = (metrics.last_applied, &metrics.membership_config);
        // During joint consensus, the quorum may still depend on this member's previous node id.
        let has_vote =
            status.votes && members.membership().get_joint_config().len() == 1 && *members.log_id() <= applied;
        let follows = status.quorum && has_vote && self.liveness().has_caught_up(applied.map(|id| id.index));
        // A member that has lost the use of its log must not become ready as if this were the cluster's first start.
        let is_leaderless =
            self.liveness().is_leaderless() && (self.store().origin() == Origin::Own || status.voters > 0);
        follows || self.leads_until().is_some() || is_leaderless
    }

    /// Address at which a member is reached now.
    pub fn address_of(&self, member: &Member) -> String {
        self.local().addresses.of(member)
    }

    /// Address of the leader, if another member leads.
    pub fn leader(&self) -> Option<String> {
        self.leading_member().map(|leader| self.address_of(&leader.member))
    }

    pub(crate) fn leading_member(&self) -> Option<Contact> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let node = metrics.current_leader.filter(|leader| *leader != metrics.id)?;
        let member = metrics.membership_config.membership().get_node(&node)?.clone();
        Some(Contact { node, member })
    }

    /// Whether the known leader answers at its address, with its node id and as a member of this cluster.
    ///
    /// Before the next election, the address may pass to a new member of another cluster. After `--force-new-cluster`,
    /// that member even has the old leader's node id.
    pub(crate) async fn reaches_leader(&self) -> bool {
        let Some(leader) = self.leading_member() else { return false };
        let state = self.peers.probe_node(leader.node, &leader.member).await;
        state.is_some_and(|state| ClusterId::parse(&state.cluster) == self.local().cluster())
    }

    /// Returns all members, both voters and learners.
    pub fn members(&self) -> BTreeMap<NodeId, Member> {
        self.metrics().membership_config.nodes().map(|(id, member)| (*id, member.clone())).collect()
    }

    /// The members that have accepted a message which this node sent as their leader within the last `VOTER_LEASE`.
    pub fn followers(&self) -> BTreeSet<NodeId> {
        self.liveness().followers(self.liveness().now().saturating_sub(VOTER_LEASE))
    }

    pub(crate) fn voters(&self) -> BTreeMap<NodeId, Member> {
        let metrics = self.metrics();
        let members = metrics.membership_config.membership();
        members.voter_ids().filter_map(|id| Some((id, members.get_node(&id)?.clone()))).collect()
    }

    /// Sleeps for at most `interval`. The wake-up is aligned with this node's other periodic checks, which saves CPU in
    /// an idle process.
    pub async fn tick(&self, interval: Duration) {
        self.liveness().tick(interval).await;
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.gate().is_shut()
    }

    /// Bootstraps a cluster with only this node, which others can join.
    pub(crate) async fn bootstrap(&self) -> Result<(), BoxError> {
        let cluster = ClusterId::mint();
        if self.local().join(cluster, self.store()).await? {
            self.raft().initialize(BTreeMap::from([(self.number(), self.member().clone())])).await?;
            tracing::info!(%cluster, "cluster founded");
        }
        Ok(())
    }

    /// Updates this leader's own address in the Raft membership.
    pub(crate) async fn keep_own_address(&self) {
        if let Err(error) = self.service.changes.update_address(self.number(), self.member()).await {
            tracing::debug!(%error, "the address of this leader is not updated yet");
        }
    }

    /// Completes a membership change that an earlier leader left in joint consensus. Does nothing while this node
    /// refuses writes.
    pub(crate) async fn finish_change(&self) -> Result<(), Refusal> {
        let Some(_writing) = self.gate().enter().await else { return Ok(()) };
        self.service.changes.finish_interrupted().await
    }

    /// Removes members that are permanently gone. Does nothing while this node refuses writes.
    pub(crate) async fn remove(&self, gone: &BTreeSet<NodeId>) -> Result<(), Refusal> {
        let Some(_writing) = self.gate().enter().await else { return Ok(()) };
        self.service.changes.remove(gone).await
    }

    /// Replicates a record. Returns after a majority has stored it and this node has applied it.
    pub async fn propose(&self, record: Bytes) -> Result<(), NotReplicated> {
        if record.len() > MAX_RECORD {
            return Err(NotReplicated::TooLarge { bytes: record.len() });
        }
        self.store().keep_pace().await;
        let _writing = self.gate().enter().await.ok_or(NotReplicated::HandingOver)?;
        let written = self.raft().client_write(Record(record)).await;
        written.map(|_| ()).map_err(|error| NotReplicated::Raft(error.into()))
    }

    /// Runs slow, synchronous work on a blocking thread. With a simulated disk it runs inline, to stay deterministic.
    pub async fn compute<T: Send + 'static>(&self, run: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
        self.store().compute(run).await
    }

    /// Begins a *checkpoint*, which saves the applied state as a snapshot, so that the log can drop its entries.
    pub async fn begin_checkpoint(&self) {
        // Triggers fail only if Raft has stopped.
        drop(self.raft().trigger().snapshot().await);
    }

    /// Writes a checkpoint of a [`Durable`](crate::Durable) state and waits for it, even if nothing was applied since
    /// the last one. Does nothing for an in-memory state.
    pub async fn checkpoint(&self) -> io::Result<()> {
        match &self.durable {
            Some(state) => state.write().await,
            None => Ok(()),
        }
    }

    /// Suspends or resumes routine checkpoints. A checkpoint that is required before more entries can be applied still
    /// runs.
    pub fn postpone_checkpoints(&self, are_postponed: bool) {
        self.postpones_checkpoints.store(are_postponed, Ordering::Relaxed);
    }

    pub(crate) fn postpones_checkpoints(&self) -> bool {
        self.postpones_checkpoints.load(Ordering::Relaxed)
    }

    /// Purges all log entries that the last checkpoint covers, even if a lagging follower still needs them.
    pub async fn shorten_log(&self) {
        let metrics = self.metrics();
        if let Some(last) = metrics.snapshot.filter(|last| Some(*last) > metrics.purged) {
            drop(self.raft().trigger().purge_log(last.index).await);
        }
    }

    /// The storage format of this member's files.
    pub fn format(&self) -> u32 {
        self.store().format()
    }
}
