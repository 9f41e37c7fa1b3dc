//! Sends requests to other members. One of them is the *probe*, which asks a member for its state and exchanges
//! addresses with it. openraft's own requests come from [`peer`](super::peer).

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::raft::{VoteRequest, VoteResponse};
use proto::raft::v1::{self as wire, reply, request};
use tonic::Status;

use crate::LEADER_LEASE;
use crate::core::{Lineage, StoreHealth};
use crate::election::liveness::Liveness;
use crate::log::store::Store;
use crate::membership::local_node::LocalNode;
use crate::transport::Transport;
use crate::transport::codec::{self, Missing};
use crate::types::{ClusterId, Contact, Member, NodeId, Types};

/// Timeout of a probe. Members in the same Kubernetes cluster answer within milliseconds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends requests to all members. Clones share the connections.
#[derive(Clone)]
pub struct Peers {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) liveness: Liveness,
    pub(crate) store: Store,
    pub(crate) transport: Arc<dyn Transport>,
}

impl Peers {
    pub(crate) fn new(local: Arc<LocalNode>, liveness: Liveness, transport: Arc<dyn Transport>, store: Store) -> Self {
        Self { local, liveness, store, transport }
    }

    pub(crate) async fn call(&self, to: &Contact, body: request::Body, limit: Duration) -> Result<reply::Body, Status> {
        let address = self.local.addresses.of(&to.member);
        within(limit, self.transport.send(&address, self.with_history(self.local.request_to(to, body)))).await
    }

    /// Adds the `History` of this node's log, a short form of the ids of its entries, to appends, snapshots and vote
    /// requests, so that the receiver can detect diverged logs. It is left out of appends to a follower that has just
    /// accepted one, and so has compared it already.
    fn with_history(&self, request: wire::Request) -> wire::Request {
        let vote = match &request.body {
            Some(request::Body::Append(_)) if self.liveness.has_answered(request.to_node, LEADER_LEASE) => None,
            Some(request::Body::Append(append)) => append.vote,
            Some(request::Body::Snapshot(part)) => part.vote,
            Some(request::Body::Vote(asked)) => asked.vote,
            _ => None,
        };
        let Some(vote) = vote else { return request };
        let lacks_quorum = !self.liveness.has_quorum(vote.term, vote.node);
        wire::Request { history: Some(self.store.history(codec::history)), lacks_quorum, ..request }
    }

    /// Like [`Peers::call`], for requests without data in the reply.
    pub(crate) async fn ask(&self, to: &Contact, body: request::Body, limit: Duration) -> Result<(), Status> {
        match self.call(to, body, limit).await? {
            reply::Body::Done(wire::Done {}) => Ok(()),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn ask_vote(
        &self,
        to: &Contact,
        rpc: &VoteRequest<Types>,
        limit: Duration,
    ) -> Result<VoteResponse<Types>, Status> {
        match self.call(to, request::Body::Vote(codec::vote_request(rpc)), limit).await? {
            reply::Body::Vote(reply) => codec::read_vote_reply(reply).map_err(incomplete),
            _ => Err(unexpected()),
        }
    }

    /// Whether the member `to` answers, and belongs either to this node's cluster or to none.
    pub(super) async fn reaches(&self, to: &Contact) -> bool {
        let state = self.probe_node(to.node, &to.member).await;
        state.is_some_and(|state| state.cluster.is_empty() || ClusterId::parse(&state.cluster) == self.local.cluster())
    }

    /// Like [`Peers::probe`], but returns `None` if another node has the address.
    pub(crate) async fn probe_node(&self, node: NodeId, member: &Member) -> Option<wire::ProbeReply> {
        self.probe(member).await.filter(|state| state.node == node)
    }

    /// Asks the member at this address for its state. Returns `None` if it does not answer.
    pub(crate) async fn probe(&self, member: &Member) -> Option<wire::ProbeReply> {
        self.probe_at(member, &self.local.addresses.of(member)).await
    }

    /// Like [`Peers::probe`]. A member may have both a configured address and an advertised `ip:port`. If the one in
    /// use fails, this tries the other, and switches to it if the member answers there.
    pub(crate) async fn find(&self, member: &Member) -> Option<wire::ProbeReply> {
        let spare = self.local.addresses.spare(member);
        if let Some(state) = self.probe(member).await {
            return Some(state);
        }
        let spare = spare?;
        let state = self.probe_at(member, &spare).await?;
        self.local.addresses.prefer(member, &spare);
        Some(state)
    }

    /// Probes whichever member answers at the shared `any_member` address, to exchange IP addresses with it. Does
    /// nothing if no such address is configured.
    pub(crate) async fn probe_any(&self) {
        if let Some(address) = &self.local.any_member {
            let request = self.probe_request(&Member::default());
            self.read_state(address, self.transport.send_apart(address, request)).await;
        }
    }

    async fn probe_at(&self, member: &Member, address: &str) -> Option<wire::ProbeReply> {
        self.read_state(address, self.transport.send(address, self.probe_request(member))).await
    }

    fn probe_request(&self, member: &Member) -> wire::Request {
        let to = Contact { node: 0, member: member.clone() };
        self.local.request_to(&to, request::Body::Probe(wire::ProbeRequest { replaced: self.store.lineage().bytes() }))
    }

    /// Processes another member's cluster id, and the ids of the clusters that its cluster has `replaced`.
    ///
    /// If it has replaced this node's cluster, a non-empty store is permanently barred from Raft. If both are in the
    /// same cluster, this node stores any replaced ids that it did not know.
    pub(crate) async fn hear_of(&self, cluster: &[u8], replaced: &[u8]) {
        let Some((own, other)) = self.local.cluster().zip(ClusterId::parse(cluster)) else { return };
        let (ours, theirs) = (self.store.lineage(), Lineage::parse(replaced));
        if ours.gives_way(own, other, &theirs) && self.store.is_blank().await.is_ok_and(|is_blank| !is_blank) {
            self.store
                .condemn(
                    StoreHealth::Replaced,
                    format!("the new cluster {other} has replaced this store's cluster {own}"),
                )
                .await;
        } else if own == other
            && !theirs.clusters().iter().all(|cluster| ours.has(*cluster))
            && let Err(error) = self.store.extend_lineage(theirs.clusters().to_vec()).await
        {
            tracing::warn!(%error, "cannot save the ids of the clusters that this cluster has replaced");
        }
    }

    /// Records that this node has missed entries, if a voter of its cluster reports a committed entry that this node
    /// lacks. That voter must not be stopping, and must have all entries that this node knows to be committed.
    fn note_missed_entries(&self, state: &wire::ProbeReply) {
        let may_lead = state.voters.contains_key(&state.node) && !state.stops;
        let theirs = codec::history_in(state);
        if let Some(committed) = theirs.committed
            && may_lead
            && ClusterId::parse(&state.cluster) == self.local.cluster()
            && self.store.history(|own| own.lacks(committed) && !theirs.lacks_committed_of(own))
        {
            self.liveness.note_missed(committed);
        }
    }

    /// Whether the member that replied with `state` is in this cluster, but its log has diverged from this node's, so
    /// that neither would vote for the other.
    pub(crate) fn disagrees(&self, state: &wire::ProbeReply) -> bool {
        ClusterId::parse(&state.cluster) == self.local.cluster()
            && !self.store.history(|own| own.can_agree_with(&codec::history_in(state)))
    }

    /// Fails if this node must neither lead nor follow, because its store is barred from Raft or its disk hangs.
    pub(crate) fn check_store(&self) -> Result<(), Status> {
        self.store.check_verdict().map_err(|fault| Status::unavailable(fault.to_string()))?;
        if self.store.hangs() { Err(Status::unavailable("the disk hangs")) } else { Ok(()) }
    }

    async fn read_state(&self, address: &str, reply: Reply<'_>) -> Option<wire::ProbeReply> {
        match within(PROBE_TIMEOUT, reply).await {
            Ok(reply::Body::Probe(state)) => {
                self.local.addresses.told(&state.name, &state.direct);
                self.hear_of(&state.cluster, &state.replaced).await;
                self.note_missed_entries(&state);
                Some(state)
            }
            Ok(_) => None,
            Err(error) => {
                tracing::debug!(%error, address, "member does not answer");
                None
            }
        }
    }
}

type Reply<'a> = BoxFuture<'a, Result<wire::Reply, Status>>;

async fn within(limit: Duration, reply: Reply<'_>) -> Result<reply::Body, Status> {
    let answer = tokio::time::timeout(limit, reply).await;
    let reply = answer.map_err(|_elapsed| Status::deadline_exceeded("no answer from the peer"))??;
    reply.body.ok_or_else(unexpected)
}

pub(super) fn unexpected() -> Status {
    Status::internal("the peer sent an unexpected answer")
}

pub(super) fn incomplete(error: Missing) -> Status {
    Status::internal(error.to_string())
}
