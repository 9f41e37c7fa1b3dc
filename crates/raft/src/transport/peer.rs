//! Implements openraft's network for one other member: appends, votes and snapshots, each with its time limit.

use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use proto::raft::v1::{self as wire, reply, request};
use tokio::time::Instant;
use tonic::Status;

use crate::HEARTBEAT;
use crate::core::Moment;
use crate::log::append::last_of_only_records;
use crate::log::store::HANGS_AFTER;
use crate::snapshot::data::{Meta, Snapshot, SnapshotData};
use crate::state_machine::durable::Parts;
use crate::transport::batching::Batcher;
use crate::transport::codec::{self, Appended};
use crate::transport::network::{Peers, incomplete, unexpected};
use crate::types::{Contact, LogId, Member, NodeId, Term, Types, Vote};

/// The timeout of an append is one heartbeat interval, plus this time for every [`APPEND_STEP`] bytes in it.
const APPEND_MORE: Duration = Duration::from_millis(100);
const APPEND_STEP: usize = 128 << 10;
/// The longest wait for a member's slow disk: it may have to finish one write before it begins the awaited one.
const DISK_TIMEOUT: Duration = HANGS_AFTER.saturating_mul(2);
/// Size and time limit of one part of a snapshot.
const PART_BYTES: usize = 1 << 20;
const PART_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a snapshot's last part grows by one second for every this many bytes of the snapshot, because the
/// member installs the snapshot before it replies.
const INSTALL_STEP: u64 = 8 << 20;
/// For this long after an append with only *records*, the entries that the service has proposed, the leader of a
/// durable state sends no message that would only update the commit index. The next append or heartbeat carries the new
/// index instead.
const COMMIT_WAITS: Duration = Duration::from_millis(100);
/// Pause before an unreachable member is tried again.
const RETRY: Duration = Duration::from_millis(250);

impl RaftNetworkFactory<Types> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: NodeId, member: &Member) -> Peer {
        let target = Contact { node: target, member: member.clone() };
        Peer { target, peers: self.clone(), last_records: None, patience: Duration::ZERO }
    }
}

/// openraft's connection to one other member.
pub struct Peer {
    target: Contact,
    peers: Peers,
    /// The previous append, if it succeeded, had only records, and the state machine is durable. It is used to skip
    /// messages that would only update the commit index. Always `None` for heartbeats, which use a separate `Peer`.
    last_records: Option<SentRecords>,
    /// Extra time in the timeout of an append, for the member's slow disk. It is twice the time that the previous
    /// append with entries took, up to `DISK_TIMEOUT`. It is zero if that append failed and heartbeats went unanswered
    /// too.
    patience: Duration,
}

struct SentRecords {
    sent: Moment,
    last: LogId,
    committed: Option<LogId>,
}

type Failure = RPCError<Types>;

/// Converts a gRPC error for openraft, which retries immediately after a `NetworkError`, and backs off after
/// `Unreachable`. Only a timeout is retried immediately, because a member that refuses requests would cause a busy
/// loop.
fn failure(status: &Status) -> Failure {
    match status.code() {
        tonic::Code::DeadlineExceeded => NetworkError::new(status).into(),
        _ => Unreachable::new(status).into(),
    }
}

/// Returns the vote that openraft gets to see when a member has replied to the vote `sent` with `theirs`.
///
/// If this node's volume was restored, the reply may be a later vote of its own that it has forgotten. openraft would
/// resume that term, and issue its log ids again. So it gets a higher vote for nobody instead, and must win a new term.
fn unless_forgotten(theirs: Vote, sent: Vote) -> Vote {
    let is_forgotten = theirs.leader_id.node_id == sent.leader_id.node_id && theirs.leader_id > sent.leader_id;
    if is_forgotten { Vote::new(Term(theirs.leader_id.term.0.saturating_add(1)), 0) } else { theirs }
}

impl Peer {
    async fn call(&self, body: request::Body, limit: Duration) -> Result<reply::Body, Status> {
        self.peers.call(&self.target, body, limit).await
    }

    async fn replicate(&mut self, mut rpc: AppendEntriesRequest<Types>) -> Result<Appended, Status> {
        let (sent, committed) = (self.peers.liveness.now(), rpc.leader_commit);
        if let Some(before) = &mut self.last_records
            && rpc.entries.is_empty()
            && rpc.prev_log_id == Some(before.last)
            && committed > before.committed
            && sent < before.sent + COMMIT_WAITS
        {
            before.committed = committed;
            return Ok(Appended::All);
        }
        self.last_records = None;
        let reply = self.append_unless_lost(&mut rpc).await?;
        if reply == Appended::All && self.peers.store.is_tracked() {
            self.last_records = last_of_only_records(&rpc).map(|last| SentRecords { sent, last, committed });
        }
        Ok(reply)
    }

    /// Sends an append, and records the acknowledgement for the leader's lease. If the member turns out to lack entries
    /// that it had acknowledged, this returns an error, because openraft must not see that conflict.
    async fn append_unless_lost(&mut self, rpc: &mut AppendEntriesRequest<Types>) -> Result<Appended, Status> {
        let (liveness, term, node) = (self.peers.liveness.clone(), rpc.vote.leader_id.term.0, self.target.node);
        let (matched, sent) = (liveness.matched(term, node), liveness.now());
        let reply = self.exchange(rpc).await?;
        let last = match &reply {
            Appended::HigherVote(_) => return Ok(reply),
            Appended::All => rpc.last_log_id(),
            Appended::Partly(last) => *last,
            Appended::Conflict if rpc.prev_log_id.map(|id| id.index) > matched => None,
            Appended::Conflict => {
                tracing::warn!(member = self.target.member.name, "member lacks entries that it has acknowledged");
                // Resend it as a heartbeat. A heartbeat that conflicts with the member's log makes that member stop.
                rpc.entries.clear();
                self.exchange(rpc).await?;
                return Err(Status::data_loss("the member lacks entries that it has acknowledged"));
            }
        };
        liveness.accepted(term, node, sent);
        if let Some(last) = last {
            liveness.matches(term, node, last.index);
        }
        if let Some(committed) = self.peers.store.committed() {
            liveness.committed(term, committed.index);
        }
        Ok(reply)
    }

    async fn exchange(&mut self, rpc: &AppendEntriesRequest<Types>) -> Result<Appended, Status> {
        self.peers.check_store()?;
        let request = codec::append(rpc);
        let (limit, sent) = (append_limit(prost::Message::encoded_len(&request)) + self.patience, Instant::now());
        let reply = self.call(request::Body::Append(request), limit).await;
        if !rpc.entries.is_empty() {
            // A member that answers heartbeats is only slow. An unreachable one may be back at another address at any
            // moment.
            let is_there = reply.is_ok() || self.peers.liveness.has_answered(self.target.node, 2 * HEARTBEAT);
            self.patience = if is_there { DISK_TIMEOUT.min(2 * sent.elapsed()) } else { Duration::ZERO };
        }
        let reply::Body::Append(reply) = reply? else { return Err(unexpected()) };
        codec::read_append_reply(reply).map_err(incomplete)
    }

    /// Sends all parts of a snapshot, each after the answer to the one before. Returns the member's vote.
    async fn send(&self, vote: Vote, snapshot: Snapshot) -> Result<Vote, Status> {
        match snapshot.snapshot {
            SnapshotData::Whole(data) => self.send_whole(vote, &snapshot.meta, &data).await,
            SnapshotData::Outgoing { format, parts } => self.send_checkpoint(vote, &snapshot.meta, format, parts).await,
            SnapshotData::Arrived(_) => Err(Status::internal("the snapshot is not installed")),
        }
    }

    async fn send_whole(&self, vote: Vote, meta: &Meta, data: &Bytes) -> Result<Vote, Status> {
        let mut offset = 0;
        loop {
            let end = data.len().min(offset + PART_BYTES);
            let last = end == data.len();
            let part =
                wire::SnapshotPart { offset: offset as u64, data: data.slice(offset..end), last, ..part(vote, meta) };
            let (theirs, next) = self.send_part(part).await?;
            let next = usize::try_from(next).unwrap_or_default();
            if theirs > vote || (last && next == data.len()) {
                return Ok(theirs);
            }
            if next > data.len() {
                return Err(unexpected());
            }
            offset = next;
        }
    }

    /// Streams a checkpoint to the member, and ends it with an empty part. The parts can be read only once, so this
    /// fails if the member has lost earlier ones, and openraft must start over.
    async fn send_checkpoint(&self, vote: Vote, meta: &Meta, format: u32, mut parts: Parts) -> Result<Vote, Status> {
        let mut offset = 0;
        loop {
            let read = self.peers.store.compute(move || (parts.next().transpose(), parts)).await;
            let (data, rest) = read.map_err(|error| Status::internal(error.to_string()))?;
            parts = rest;
            let data = data.map_err(|error| Status::internal(runtime::error_chain(&*error)))?.unwrap_or_default();
            let (last, end) = (data.is_empty(), offset + data.len() as u64);
            let (theirs, next) =
                self.send_part(wire::SnapshotPart { offset, data, last, format, ..part(vote, meta) }).await?;
            if theirs > vote || (last && next == end) {
                return Ok(theirs);
            }
            if next != end {
                return Err(Status::aborted("the member has lost the earlier parts of the snapshot"));
            }
            offset = end;
        }
    }

    /// Sends one part of a snapshot. Returns the member's vote, and the offset that it expects next.
    async fn send_part(&self, part: wire::SnapshotPart) -> Result<(Vote, u64), Status> {
        let limit = if part.last { install_limit(part.offset + part.data.len() as u64) } else { PART_TIMEOUT };
        match self.call(request::Body::Snapshot(part), limit).await? {
            reply::Body::Snapshot(reply) => Ok((codec::read_vote(reply.vote.unwrap_or_default()), reply.next)),
            _ => Err(unexpected()),
        }
    }

    /// Sends a snapshot. If that fails, returns only when the member answers again: openraft reads the whole snapshot
    /// for each attempt, and applies no entry meanwhile.
    async fn send_or_wait(&self, vote: Vote, snapshot: Snapshot) -> Result<Vote, Status> {
        let sent = self.send(vote, snapshot).await;
        while sent.is_err() && !self.peers.reaches(&self.target).await {
            // Polls, because no event signals that the member is back.
            tokio::time::sleep(RETRY).await;
        }
        sent
    }
}

fn part(vote: Vote, meta: &Meta) -> wire::SnapshotPart {
    wire::SnapshotPart {
        vote: Some(codec::vote(&vote)),
        meta: Some(codec::meta(meta)),
        ..wire::SnapshotPart::default()
    }
}

/// Time limit of an append.
fn append_limit(bytes: usize) -> Duration {
    let steps = u32::try_from(bytes / APPEND_STEP).unwrap_or(u32::MAX);
    HEARTBEAT + APPEND_MORE.saturating_mul(steps)
}

/// Time limit of the last part of a snapshot with this size.
fn install_limit(bytes: u64) -> Duration {
    PART_TIMEOUT + Duration::from_secs(bytes / INSTALL_STEP)
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, Failure> {
        let (vote, previous, last) = (rpc.vote, rpc.prev_log_id, rpc.last_log_id());
        Ok(match self.replicate(rpc).await.map_err(|status| failure(&status))? {
            Appended::All => Ok(last),
            Appended::Partly(last) => Ok(last),
            Appended::HigherVote(theirs) => Err(AppendError::HigherVote(unless_forgotten(theirs, vote))),
            Appended::Conflict => {
                Err(AppendError::Conflict { log_id: previous.ok_or_else(|| failure(&unexpected()))?, hint: None })
            }
        })
    }

    fn stream_append<S>(
        &mut self,
        appends: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Result<BoxStream<'_, Result<AppendResult<Types>, Failure>>, Failure>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let Peers { liveness, store, .. } = self.peers.clone();
        let appends = Batcher { follower: self.target.node, liveness, store }.apply(appends);
        stream_append_sequential(self, appends, option)
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, _option: RPCOption) -> Result<VoteResponse<Types>, Failure> {
        let reply = self.peers.ask_vote(&self.target, &rpc, DISK_TIMEOUT).await.map_err(|status| failure(&status))?;
        Ok(VoteResponse::new(unless_forgotten(reply.vote, rpc.vote), reply.last_log_id, reply.vote_granted))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_or_wait(vote, snapshot) => {
                let theirs = sent.map_err(|status| Unreachable::new(&status))?;
                Ok(SnapshotResponse::new(unless_forgotten(theirs, vote)))
            }
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use parking_lot::Mutex;

    use super::*;
    use crate::election::liveness::Liveness;
    use crate::log::store::{Identity, Store};
    use crate::membership::local_node::LocalNode;
    use crate::node::options::{Discovery, Options, Shrinking};
    use crate::snapshot::incoming_whole::{IncomingSnapshot, Progress};
    use crate::transport::Transport;

    /// A member that gets a snapshot. It restarts before the second part, and then has only the later ones.
    #[derive(Default)]
    struct Receiver {
        incoming: Mutex<IncomingSnapshot>,
        parts: AtomicUsize,
        whole: Mutex<Option<Bytes>>,
        /// The term in which it votes, if that is not the leader's.
        later_term: Option<u64>,
    }

    impl Receiver {
        fn answer(&self, request: wire::Request) -> Result<wire::Reply, Status> {
            let Some(request::Body::Snapshot(part)) = request.body else { return Err(unexpected()) };
            if self.parts.fetch_add(1, Ordering::Relaxed) == 1 {
                *self.incoming.lock() = IncomingSnapshot::default();
            }
            let mut vote = part.vote.unwrap_or_default();
            let Progress { next, whole } = self.incoming.lock().add(codec::read_vote(vote), "1-1", &part)?;
            if let Some(SnapshotData::Whole(whole)) = whole {
                *self.whole.lock() = Some(whole);
            }
            vote.term = self.later_term.unwrap_or(vote.term);
            Ok(wire::Reply { body: Some(reply::Body::Snapshot(wire::SnapshotReply { vote: Some(vote), next })) })
        }
    }

    impl Transport for Receiver {
        fn send(&self, _address: &str, request: wire::Request) -> BoxFuture<'_, Result<wire::Reply, Status>> {
            Box::pin(std::future::ready(self.answer(request)))
        }
    }

    /// Sends a snapshot in term 1. Returns the term that the answer has.
    async fn send(receiver: Arc<Receiver>, data: &Bytes) -> Result<u64, Status> {
        let me = Member { name: "a".into(), address: "a:1".into() };
        let options = Options {
            me: me.clone(),
            members: [].into(),
            discovery: Discovery::default(),
            shrinking: Shrinking::WhenUnlisted,
            bootstrap_delay: Duration::ZERO,
            force_new_cluster: false,
            snapshot_after: None,
        };
        let local = Arc::new(LocalNode::new(Identity { node: 1, cluster: None }, &options, 1));
        let peers = Peers::new(local, Liveness::start(), receiver, Store::open(None).expect("memory"));
        let peer =
            Peer { target: Contact { node: 2, member: me }, peers, last_records: None, patience: Duration::ZERO };
        let snapshot = Snapshot { meta: Meta::default(), snapshot: SnapshotData::Whole(data.clone()) };
        Ok(peer.send(Vote::new_committed(Term(1), 1), snapshot).await?.leader_id.term.0)
    }

    #[tokio::test]
    async fn a_snapshot_arrives_whole_although_its_receiver_restarts_meanwhile() {
        for size in [0, 1, PART_BYTES, PART_BYTES + 1, 3 * PART_BYTES] {
            let data: Bytes = (0..size).map(|at| u8::try_from(at / 1000 % 251).expect("small")).collect();
            let receiver = Arc::new(Receiver::default());
            assert_eq!(send(receiver.clone(), &data).await.expect("it is sent"), 1);
            assert!(receiver.whole.lock().as_ref() == Some(&data), "{size} bytes");
        }
    }

    #[tokio::test]
    async fn no_more_parts_are_sent_to_a_member_that_has_another_leader() {
        let receiver = Arc::new(Receiver { later_term: Some(2), ..Receiver::default() });
        let data: Bytes = vec![0; 3 * PART_BYTES].into();
        assert_eq!(send(receiver.clone(), &data).await.expect("an answer"), 2);
        assert_eq!(receiver.parts.load(Ordering::Relaxed), 1);
    }
}
