//! Transfers leadership to another member, either before this one stops or because another one is better suited.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Duration;

use futures::future::join_all;
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use proto::raft::v1::{self as wire, request};
use tokio::time::Instant;
use tonic::Code;

use crate::node::Node;
use crate::types::{Contact, LogId, Metrics, NodeId};
use crate::{LEADER_LEASE, MIN_ELECTION_TIMEOUT};

/// How long the leader keeps asking other members to take over.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a failed request to take over.
const RETRY: Duration = Duration::from_millis(250);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

impl Node {
    /// Prepares this node for shutdown: from now on it refuses writes and starts no election. If it leads, it also
    /// transfers leadership to another voter, preferably the most up-to-date one, and returns when that has succeeded
    /// or failed.
    pub async fn transfer_leadership(&self) {
        self.raft().runtime_config().elect(false);
        if !self.gate().shut(CALL_TIMEOUT).await {
            tracing::debug!("a write is still running");
        }
        self.transfer(|_| true).await;
    }

    /// Transfers leadership to a voter whose name satisfies `wanted`, and continues as a follower. That voter must have
    /// answered recently, have an undamaged store, and not be stopping. Returns whether the transfer succeeded. Nothing
    /// changes if there is no such voter, or if this node does not lead.
    pub async fn step_aside(&self, wanted: impl Fn(&str) -> bool) -> bool {
        let (peers, liveness) = (self.peers(), self.liveness());
        let followers = liveness.followers(liveness.now().saturating_sub(LEADER_LEASE));
        let mut candidates = self.voters();
        candidates.retain(|id, member| followers.contains(id) && wanted(&member.name));
        let states = join_all(candidates.iter().map(|(id, member)| peers.probe_node(*id, member))).await;
        let sound: Vec<_> = states.iter().flatten().filter(|state| !state.damaged && !state.stops).collect();
        let Some(until) = self.leads_until().filter(|_| !sound.is_empty() && !self.gate().is_closed()) else {
            return false;
        };
        let _resigned = Resigned::begin(self);
        self.gate().drain(CALL_TIMEOUT).await;
        // Wait for the lease to expire, because the service has made promises that rely on it.
        tokio::time::sleep_until(until).await;
        self.transfer(|node| sound.iter().any(|state| state.node == node)).await
    }

    /// Waits briefly for a `wanted` voter to catch up, and asks it to start an election. Returns whether another member
    /// leads afterwards. The caller must have closed the write gate.
    async fn transfer(&self, wanted: impl Fn(NodeId) -> bool) -> bool {
        // Ask openraft's main loop for the log position, because its metrics may be stale.
        let read = tokio::time::timeout(CALL_TIMEOUT, self.raft().get_read_log_id(ReadPolicy::ReadIndex)).await;
        let Ok(Ok((last, _applied))) = read else { return false };
        let last = Some(*last.log_id());
        let successors = |metrics: &Metrics| {
            successors(metrics).into_iter().filter(|successor| wanted(successor.contact.node)).collect::<Vec<_>>()
        };
        let mut metrics = self.raft().metrics();
        let has_all = async {
            while successors(&metrics.borrow_and_update()).first().is_some_and(|successor| successor.last_log < last)
                && metrics.changed().await.is_ok()
            {}
        };
        if tokio::time::timeout(CALL_TIMEOUT, has_all).await.is_err() {
            tracing::debug!("no other member is up to date");
        }
        let successors = successors(&self.metrics());
        if successors.is_empty() {
            return false;
        }
        self.raft().runtime_config().heartbeat(false);
        tracing::info!("handing leadership over");
        self.ask_successors(&successors).await
    }

    async fn ask_successors(&self, successors: &[Successor]) -> bool {
        let mut metrics = self.raft().metrics();
        let limit = Instant::now() + HANDOVER_TIMEOUT;
        // A member that accepts is asked again until the timeout. After a failed request the next member is asked. Each
        // may fail twice, but one that refuses, for example because it is stopping too, is not asked again.
        let mut to_ask: VecDeque<_> = successors.iter().chain(successors).map(|successor| &successor.contact).collect();
        while let Some(successor) = to_ask.front().copied()
            && Instant::now() < limit
        {
            let timeout_now = request::Body::TimeoutNow(wire::TimeoutNow {});
            let asked = self.peers().ask(successor, timeout_now, CALL_TIMEOUT).await;
            if let Err(error) = &asked {
                tracing::debug!(%error, successor = successor.member.name, "member does not take leadership over");
                to_ask.pop_front();
                if error.code() == Code::FailedPrecondition {
                    to_ask.retain(|other| other.node != successor.node);
                    continue;
                }
            }
            // Wait before asking again. Each request starts a new election, which voids the votes that slow disks are
            // still storing.
            let patience = if asked.is_ok() { MIN_ELECTION_TIMEOUT } else { RETRY };
            loop {
                let taken = metrics.wait_until(|m| m.current_leader.is_some_and(|leader| leader != m.id));
                if tokio::time::timeout(patience, taken).await.is_ok_and(|seen| seen.is_ok()) {
                    tracing::info!(successor = successor.member.name, "leadership handed over");
                    return true;
                }
                // While this node's own disk stores a vote, the election is still under way.
                if !self.store().is_voting() || Instant::now() >= limit {
                    break;
                }
            }
        }
        tracing::warn!("no other member took leadership over");
        false
    }
}

/// A guard that blocks this node's writes and suspends its leader lease until it is dropped.
struct Resigned<'a>(&'a Node);

impl<'a> Resigned<'a> {
    fn begin(node: &'a Node) -> Self {
        node.gate().pause(true);
        node.liveness().resign(true);
        Self(node)
    }
}

impl Drop for Resigned<'_> {
    fn drop(&mut self) {
        self.0.raft().runtime_config().heartbeat(true);
        self.0.liveness().resign(false);
        self.0.gate().pause(false);
    }
}

/// A voter that may lead next.
struct Successor {
    contact: Contact,
    last_log: Option<LogId>,
}

/// Other voters, the most up-to-date first. Empty if this node does not lead or is the only voter.
fn successors(metrics: &Metrics) -> Vec<Successor> {
    let Some(replication) = &metrics.replication else { return Vec::new() };
    let members = metrics.membership_config.membership();
    let others = members.voter_ids().filter(|id| *id != metrics.id);
    let mut successors: Vec<_> = others
        .filter_map(|node| {
            let last_log = replication.get(&node).copied().flatten();
            Some(Successor { contact: Contact { node, member: members.get_node(&node)?.clone() }, last_log })
        })
        .collect();
    successors.sort_by_key(|successor| Reverse(successor.last_log));
    successors
}
