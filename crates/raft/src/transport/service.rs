//! Handles requests of other members.
//!
//! A request names its cluster, and the node id and name of its receiver. openraft trusts whatever it is given, so Raft
//! messages for another member are refused here: an address may later belong to another member, and a member that lost
//! its log must not answer for the old one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::AppendError;
use proto::raft::v1::raft_server::{Raft as RaftPort, RaftServer};
use proto::raft::v1::{self as wire, reply, request};
use runtime::CancellationToken;
use tokio::sync::RwLockReadGuard;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::core::{History, Holdings, StoreHealth};
use crate::election::liveness::Liveness;
use crate::election::write_gate::WriteGate;
use crate::log::append::completes_log;
use crate::log::store::{Origin, Store};
use crate::membership::changes::MembershipChanges;
use crate::membership::local_node::LocalNode;
use crate::snapshot::data::Snapshot;
use crate::snapshot::incoming_checkpoint::IncomingCheckpoint;
use crate::snapshot::incoming_whole::{IncomingSnapshot, Progress};
use crate::state_machine::{Checkpoints, Raft};
use crate::transport::codec::{self, Appended, Missing};
use crate::transport::network::Peers;
use crate::types::{ClusterId, LogId, NodeId, Vote};
use crate::{MAX_MESSAGE, VOTER_LEASE};

/// Backpressure limit: a follower with a durable state postpones new entries while more than this many bytes of
/// committed entries are waiting to be applied.
const MAX_BACKLOG: u64 = 16 << 20;
/// Delay of the reply to an append that exceeds the backlog limit. The leader resends the entries immediately, so this
/// delay sets its retry rate.
const BACKLOG_PAUSE: Duration = Duration::from_millis(50);

/// The service of the Raft port. Clones share the node.
#[derive(Clone)]
pub struct PeerService {
    pub(crate) raft: Raft,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) liveness: Liveness,
    pub(crate) gate: Arc<WriteGate>,
    pub(crate) changes: MembershipChanges,
    store: Store,
    peers: Peers,
    incoming: IncomingSnapshot,
    /// Receives a checkpoint from the leader. `None` unless the state machine is durable.
    checkpoint: Option<IncomingCheckpoint>,
}

/// What a request says about its sender.
struct Sender {
    /// The ids of the entries in the sender's log, in short form. Only appends, snapshots and vote requests have it,
    /// and an append lacks it if this member has just accepted another one from the sender.
    history: Option<History>,
    /// The sender has not heard from a majority within the leader's lease.
    lacks_quorum: bool,
}

impl PeerService {
    pub(crate) fn new(raft: Raft, peers: &Peers, gate: Arc<WriteGate>, durable: Option<Arc<dyn Checkpoints>>) -> Self {
        let store = peers.store.clone();
        let checkpoint = durable.map(|state| IncomingCheckpoint::new(state, store.clone()));
        let (local, liveness) = (peers.local.clone(), peers.liveness.clone());
        let changes = MembershipChanges::new(raft.clone(), peers.clone());
        Self {
            raft,
            local,
            liveness,
            gate,
            changes,
            store,
            peers: peers.clone(),
            incoming: IncomingSnapshot::default(),
            checkpoint,
        }
    }

    /// Discards a partly received snapshot if no part has arrived for longer than `age`.
    pub(crate) async fn drop_snapshots_older_than(&self, age: Duration) {
        self.incoming.drop_older_than(age);
        if let Some(checkpoint) = &self.checkpoint {
            checkpoint.drop_older_than(age).await;
        }
    }

    /// Returns the tonic service.
    pub fn into_server(self) -> RaftServer<Self> {
        RaftServer::new(self).max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE)
    }

    /// Handles one request. Status probes and requests to retire a damaged member are accepted from any peer. All other
    /// requests must come from this member's cluster.
    pub async fn answer(&self, request: wire::Request) -> Result<wire::Reply, Status> {
        let is_probe = matches!(request.body, Some(request::Body::Probe(_)));
        let is_for_any = is_probe && request.to_name.is_empty();
        if !is_for_any && request.to_name != self.local.member.name {
            return Err(Status::not_found(format!("this is {}, not {}", self.local.member.name, request.to_name)));
        }
        if let Some(from) = &request.from {
            self.local.addresses.told(&from.name, &request.direct);
        }
        let needs_no_cluster = is_probe || matches!(request.body, Some(request::Body::Retire(_)));
        let _member = if needs_no_cluster { None } else { Some(self.admit(&request).await?) };
        let history = request.history.as_ref().map(codec::read_history);
        let sender = Sender { history, lacks_quorum: request.lacks_quorum };
        let body = match request.body.ok_or_else(|| Status::invalid_argument("request without body"))? {
            request::Body::Probe(probe) => {
                self.peers.hear_of(&request.cluster, &probe.replaced).await;
                reply::Body::Probe(self.state())
            }
            request::Body::Append(rpc) => reply::Body::Append(self.append(rpc, &sender).await?),
            request::Body::Vote(rpc) => reply::Body::Vote(self.vote(rpc, &sender).await?),
            request::Body::Snapshot(part) => reply::Body::Snapshot(self.snapshot(part, sender).await?),
            request::Body::Join(join) => self.change(self.join(join)).await?,
            request::Body::Leave(leave) => self.change(self.changes.remove_stopping(leave.node)).await?,
            request::Body::Retire(wire::RetireRequest {}) => {
                let member = codec::read_member(request.from.unwrap_or_default());
                self.change(self.changes.remove_damaged(&member)).await?
            }
            request::Body::TimeoutNow(wire::TimeoutNow {}) => self.take_over(request.from).await?,
        };
        Ok(wire::Reply { body: Some(body) })
    }

    /// Checks that a request is for this cluster and this node id, and that the store is usable. The node cannot change
    /// its cluster while the returned guard is held.
    async fn admit(&self, request: &wire::Request) -> Result<RwLockReadGuard<'_, ()>, Status> {
        let staying = self.local.stay_in_cluster().await;
        let (theirs, ours) = (ClusterId::parse(&request.cluster), self.local.cluster());
        if theirs.is_some() && theirs == ours && request.to_node == self.local.id {
            return self.peers.check_store().map(|()| staying);
        }
        // The leader of another cluster considers this node its member. Record that, because a node that bootstrapped
        // its own cluster from an incomplete member list must then give that cluster up.
        if let (Some(theirs), Some(request::Body::Append(_))) = (theirs, &request.body) {
            if let Some(leader) = &request.from {
                self.local.addresses.remember(codec::read_member(leader.clone()));
            }
            let lineage = self.store.lineage();
            let is_replaced = lineage.has(theirs) || lineage.has(ClusterId::UNKNOWN);
            if self.local.may_be_claimed() && !is_replaced && ours.is_some_and(|ours| ours != theirs) {
                self.liveness.claimed(theirs);
            }
        }
        let named = |id: Option<ClusterId>| id.map_or_else(|| "no cluster".to_owned(), |id| format!("cluster {id}"));
        let (me, to, theirs, ours) = (self.local.id, request.to_node, named(theirs), named(ours));
        Err(Status::not_found(format!("this is member {me} of {ours}, not {to} of {theirs}")))
    }

    /// Returns this member's reply to a status probe.
    pub(crate) fn state(&self) -> wire::ProbeReply {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let members = metrics.membership_config.membership();
        let has_log = self.local.had_log() || metrics.last_log_index.is_some() || metrics.snapshot.is_some();
        let leader = metrics.current_leader.filter(|_| self.liveness.follows_leader());
        let known = |id: NodeId| members.get_node(&id).map(codec::member);
        wire::ProbeReply {
            node: self.local.id,
            cluster: self.local.cluster().filter(|_| has_log).map(ClusterId::bytes).unwrap_or_default(),
            leads: self.liveness.leads_until(&metrics).is_some() && !self.gate.is_closed(),
            leader: leader.and_then(known),
            voters: members.voter_ids().filter_map(|id| Some((id, known(id)?))).collect::<BTreeMap<_, _>>(),
            stops: self.gate.is_shut() || self.store.origin() == Origin::StandIn,
            name: self.local.member.name.clone(),
            direct: self.local.direct.clone(),
            newest_format: self.local.newest_format,
            damaged: self.store.faults().damage().is_some(),
            had_log: self.store.origin() != Origin::Own && !has_log,
            replaced: self.store.lineage().bytes(),
            health: self.store.health().name().into(),
            abstains: self.store.is_torn(),
            holdings: self.holdings().map(codec::holdings),
            history: (self.store.origin() != Origin::StandIn).then(|| self.store.history(codec::history)),
            is_voting: self.store.is_voting(),
        }
    }

    fn holdings(&self) -> Option<Holdings> {
        if self.store.origin() == Origin::StandIn {
            return self.store.closed_holdings();
        }
        let metrics = self.raft.data_metrics();
        let log = metrics.borrow_watched();
        // Only the checkpoint has the purged entries, and it may be what is damaged.
        let missing = log.purged.filter(|_| self.store.health().needs_repair()).map_or(0, |id| id.index + 1);
        Some(Holdings { cluster: self.local.cluster().filter(|_| log.last_log.is_some()), last: log.last_log, missing })
    }

    /// Detects diverged logs by checking that a leader has the entries that this member knows to be committed. `ids`
    /// are some of that leader's entries.
    ///
    /// A leader without them can be elected after volumes were restored, and this store may have their only copy. If a
    /// majority follows that leader, this store is permanently barred from Raft. Otherwise only the request is refused,
    /// because the leader may be the one that was left behind.
    async fn compare_history(
        &self,
        vote: Vote,
        sender: &Sender,
        ids: impl Iterator<Item = LogId>,
    ) -> Result<(), Status> {
        // Only earlier leaders' entries count, because a delayed message of the leader that wrote the committed entry
        // may predate that entry.
        let contradicted = self.store.history(|own| {
            let committed = own.committed.filter(|id| id.leader_id < vote.leader_id)?;
            own.is_contradicted(sender.history.as_ref(), ids).then_some(committed)
        });
        let Some(LogId { index, .. }) = contradicted else { return Ok(()) };
        // It is normal for a deposed leader to lack later entries. Let its request pass, so that it learns of the
        // higher vote.
        if !self.raft.with_raft_state(move |state| vote >= *state.vote_ref()).await.map_err(stopped)? {
            return Ok(());
        }
        let what = format!("the leader lacks the acknowledged entries up to {index}, which this store has");
        if !sender.lacks_quorum {
            self.store.condemn(StoreHealth::Replaced, what.clone()).await;
        }
        Err(Status::failed_precondition(what))
    }

    async fn append(&self, rpc: wire::AppendRequest, sender: &Sender) -> Result<wire::AppendReply, Status> {
        let mut rpc = codec::read_append(rpc).map_err(incomplete)?;
        self.refuse_own_vote(&rpc.vote)?;
        let (committed, previous) = (rpc.leader_commit.map(|id| id.index), rpc.prev_log_id);
        let ids = previous.into_iter().chain(rpc.entries.iter().map(|entry| entry.log_id));
        self.compare_history(rpc.vote, sender, ids).await?;
        let is_heartbeat = rpc.entries.is_empty();
        let postpones = !is_heartbeat && previous.is_some() && self.backlog() > MAX_BACKLOG;
        if postpones {
            rpc.entries.clear();
            // Slows down the leader's retries.
            tokio::time::sleep(BACKLOG_PAUSE).await;
        }
        let mends = self.store.is_torn() && completes_log(&rpc);
        let last = rpc.last_log_id();
        let reply = match self.raft.append_entries(rpc).await.map_err(stopped)? {
            Ok(matched) if postpones || matched < last => Appended::Partly(matched),
            Ok(_) => Appended::All,
            Err(AppendError::HigherVote(vote)) => return Ok(codec::append_reply(&Appended::HigherVote(vote))),
            Err(AppendError::Conflict { log_id, .. }) => {
                // A heartbeat refers to the last entry that this member has acknowledged, so a conflict means data
                // loss.
                if is_heartbeat {
                    let cause = "the volume was restored from an older copy, or lost data";
                    let what = format!("the log lacks entry {}, which it once had: {cause}", log_id.index);
                    self.store.condemn(StoreHealth::LostEntries, what).await;
                }
                Appended::Conflict
            }
        };
        self.liveness.leader_contacted(committed);
        if mends && reply == Appended::All && self.store.mended().await {
            tracing::info!("the leader has sent the missing log entries, and this member votes again");
        }
        Ok(codec::append_reply(&reply))
    }

    /// Bytes of the committed entries that a durable state has not applied yet.
    fn backlog(&self) -> u64 {
        let applied = self.raft.metrics().borrow_watched().last_applied.map(|id| id.index);
        self.store.committed().map_or(0, |committed| self.store.log_bytes(applied, committed.index))
    }

    async fn vote(&self, rpc: wire::VoteRequest, sender: &Sender) -> Result<wire::VoteReply, Status> {
        let mut rpc = codec::read_vote_request(rpc).map_err(incomplete)?;
        let _voting = self.liveness.ballot().read().await;
        self.refuse_own_vote(&rpc.vote)?;
        self.refuse_while_leading()?;
        self.await_end_of_lease(rpc.vote).await?;
        // Clearing the log id of a candidate makes openraft refuse it.
        rpc.last_log_id = rpc.last_log_id.filter(|last| self.may_elect(*last, sender));
        let own = self.raft.metrics().borrow_watched().vote;
        if self.gate.is_closed() && own.is_committed() && own.leader_id.node_id == self.local.id {
            // Mark the request as a leadership transfer. Otherwise a leader refuses to vote while it has a quorum.
            rpc.leadership_transfer_from = Some(own);
        }
        let reply = self.raft.vote(rpc).await.map_err(stopped)?;
        Ok(codec::vote_reply(&reply))
    }

    /// Delays the request of a `candidate` until this member may vote. Returns at once if this member still follows a
    /// leader.
    ///
    /// openraft's lease for the last leader can last a little longer, for example after a start. A refusal would then
    /// cost an election timeout, because the next candidate may draw a lower term than the refused one.
    async fn await_end_of_lease(&self, candidate: Vote) -> Result<(), Status> {
        if self.liveness.follows_leader() {
            return Ok(());
        }
        let (own, renewed) = self
            .raft
            .with_raft_state(|state| (*state.vote_ref(), state.vote_last_modified()))
            .await
            .map_err(stopped)?;
        let is_of_another = ![self.local.id, candidate.leader_id.node_id].contains(&own.leader_id.node_id);
        if let Some(renewed) = renewed.filter(|_| own.is_committed() && is_of_another && candidate > own) {
            // No event signals the end of the lease. It includes its last instant, hence the extra millisecond.
            tokio::time::sleep((VOTER_LEASE + Duration::from_millis(1)).saturating_sub(renewed.elapsed())).await;
        }
        Ok(())
    }

    /// Whether a candidate whose log ends with `last` has all that this member knows to be committed. If this member's
    /// log has lost its end, the candidate's must also be known to be as long as that of any voter.
    fn may_elect(&self, last: LogId, candidate: &Sender) -> bool {
        !self.store.history(|own| own.is_contradicted(candidate.history.as_ref(), [last].into_iter()))
            && (!self.store.is_torn() || self.liveness.is_longest_log(last))
    }

    /// Rejects a request whose vote names this node as the leader or candidate. openraft would take that as proof that
    /// it leads, and panic.
    fn refuse_own_vote(&self, vote: &Vote) -> Result<(), Status> {
        if vote.leader_id.node_id == self.local.id {
            return Err(Status::invalid_argument("the request names its receiver as leader or candidate"));
        }
        Ok(())
    }

    /// Rejects a vote request while this node holds the leader lease. Otherwise a member that can send to the leader
    /// but not receive from it could depose it. A leader that is transferring leadership does vote for its successor.
    fn refuse_while_leading(&self) -> Result<(), Status> {
        let leads = self.liveness.leads_until(&self.raft.metrics().borrow_watched()).is_some();
        if leads && !self.gate.is_closed() {
            return Err(Status::failed_precondition("this member leads"));
        }
        Ok(())
    }

    /// Receives one part of a snapshot, and installs the snapshot after the last part.
    async fn snapshot(&self, part: wire::SnapshotPart, sender: Sender) -> Result<wire::SnapshotReply, Status> {
        let vote = codec::read_vote(part.vote.ok_or_else(|| Status::invalid_argument("snapshot without vote"))?);
        self.refuse_own_vote(&vote)?;
        let meta = part.meta.clone().unwrap_or_default();
        let (id, meta) = (meta.id.clone(), codec::read_meta(meta).map_err(incomplete)?);
        self.compare_history(vote, &sender, meta.last_log_id.into_iter()).await?;
        let (format, newest) = (part.format, self.local.newest_format);
        let Progress { next, whole } = match &self.checkpoint {
            _ if format <= 1 => self.incoming.add(vote, &id, &part)?,
            Some(checkpoint) if format <= newest => checkpoint.add(vote, id, part).await?,
            _ => {
                let name = &self.local.member.name;
                let text = format!("the snapshot has format {format}, and {name} reads only up to format {newest}");
                return Err(Status::failed_precondition(text));
            }
        };
        let mut current = self.raft.metrics().borrow_watched().vote;
        if let Some(data) = whole {
            self.store.offer_history(sender.history.unwrap_or_default());
            let snapshot = Snapshot { meta, snapshot: data };
            let installed = self.raft.install_full_snapshot(vote, snapshot).await;
            current = installed.map_err(|e| Status::unavailable(e.to_string()))?.vote;
        }
        if current == vote {
            self.liveness.leader_contacted(None);
        }
        Ok(wire::SnapshotReply { vote: Some(codec::vote(&current)), next })
    }

    async fn join(&self, request: wire::JoinRequest) -> Result<(), Status> {
        let member = request.member.ok_or_else(|| Status::invalid_argument("request to join without member"))?;
        self.changes.add(request.node, codec::read_member(member)).await
    }

    /// Handles `TimeoutNow`: starts an election because the leader `from` is transferring leadership. The request is
    /// refused if another member was elected in the meantime, since an election would depose that leader and break the
    /// voter's lease. It is also refused if this member accepts no writes, or if its log has lost its end.
    ///
    /// The old leader repeats its request until it learns of the new one. If this node already is the new leader,
    /// openraft ignores the trigger.
    async fn take_over(&self, from: Option<wire::Member>) -> Result<reply::Body, Status> {
        // A member that is about to stop would become a leader that writes nothing.
        let _writing = self.may_write().await?;
        if self.store.is_torn() {
            return Err(Status::failed_precondition("the log of this member is not complete yet"));
        }
        if let Some(leader) = self.state().leader
            && leader.name != self.local.member.name
            && from.is_none_or(|from| from.name != leader.name)
        {
            return Err(Status::failed_precondition(format!("{} leads", leader.name)));
        }
        // The election of an earlier request may still be waiting for the disk.
        if !self.store.is_voting() {
            self.raft.trigger().elect(false).await.map_err(stopped)?;
        }
        Ok(reply::Body::Done(wire::Done {}))
    }

    async fn may_write(&self) -> Result<RwLockReadGuard<'_, ()>, Status> {
        let entered = self.gate.enter().await;
        entered.ok_or_else(|| Status::failed_precondition("this member is about to stop"))
    }

    /// Runs a change of members, unless this node is handing leadership over or is about to stop.
    async fn change(&self, change: impl Future<Output = Result<(), Status>>) -> Result<reply::Body, Status> {
        let _writing = self.may_write().await?;
        change.await?;
        Ok(reply::Body::Done(wire::Done {}))
    }
}

fn incomplete(error: Missing) -> Status {
    Status::invalid_argument(error.to_string())
}

fn stopped(error: impl std::error::Error) -> Status {
    Status::unavailable(error.to_string())
}

#[tonic::async_trait]
impl RaftPort for PeerService {
    async fn deliver(&self, request: Request<wire::Request>) -> Result<Response<wire::Reply>, Status> {
        self.answer(request.into_inner()).await.map(Response::new)
    }

    async fn deliver_each(
        &self,
        requests: Request<Streaming<wire::Request>>,
    ) -> Result<Response<BoxStream<wire::Reply>>, Status> {
        let service = Arc::new(self.clone());
        // End the stream on shutdown, because an open one would delay the server's graceful stop.
        let has_stopped =
            requests.extensions().get::<CancellationToken>().cloned().unwrap_or_default().cancelled_owned();
        let answer = move |request| {
            let service = Arc::clone(&service);
            async move { service.answer(request).await }
        };
        Ok(Response::new(requests.into_inner().take_until(has_stopped).and_then(answer).boxed()))
    }
}
