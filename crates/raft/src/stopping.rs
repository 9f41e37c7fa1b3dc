//! Stops a member in order: it hands leadership over, gives its vote up, and ends Raft.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Duration;

use futures::future::join_all;
use openraft::LogId;
use proto::raft::v1::{self as wire, request};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Code;

use crate::MIN_ELECTION_TIMEOUT;
use crate::core::majority;
use crate::node::Node;
use crate::types::{Contact, Metrics, NodeId};

/// Time limit for handing leadership over.
const HANDOVER_LIMIT: Duration = Duration::from_secs(5);
/// Time limit for leaving. The leader may be handing over at the same time.
const LEAVE_LIMIT: Duration = Duration::from_secs(8);
/// Pause after a failed request to hand leadership over, or to leave.
const RETRY: Duration = Duration::from_millis(250);
/// Attempts to leave in a row at which no other member continues, after which none is expected to. One is not enough,
/// because a busy member may answer late.
const ALONE_ATTEMPTS: u32 = 3;
const CALL_LIMIT: Duration = Duration::from_secs(2);
/// Raft does not stop while its core waits for a disk.
const STOP_LIMIT: Duration = Duration::from_secs(3);

impl Node {
    /// Hands leadership to the most up-to-date member. Returns when another member leads, or after a time limit. If
    /// this node does not lead, it only refuses writes and stands for no election from now on.
    pub async fn hand_over(&self) {
        self.raft().runtime_config().elect(false);
        if !self.gate().shut(CALL_LIMIT).await {
            tracing::debug!("a write is still running");
        }
        // The read log id is exact, but metrics may be outdated.
        let Ok(Ok((last, _applied))) = tokio::time::timeout(CALL_LIMIT, self.raft().get_read_log_id()).await else {
            return;
        };
        let mut metrics = self.raft().metrics();
        let has_all = metrics.wait_for(|m| successors(m).first().is_none_or(|successor| successor.last_log >= last));
        if tokio::time::timeout(CALL_LIMIT, has_all).await.is_err() {
            tracing::debug!("no other member is up to date");
        }
        let successors = successors(&self.metrics());
        if !successors.is_empty() {
            self.raft().runtime_config().heartbeat(false);
            tracing::info!("handing leadership over");
            self.ask_successors(&successors, &mut metrics).await;
        }
    }

    async fn ask_successors(&self, successors: &[Successor], metrics: &mut watch::Receiver<Metrics>) {
        let limit = Instant::now() + HANDOVER_LIMIT;
        // Each member is asked twice, unless it is about to stop as well.
        let mut to_ask: VecDeque<_> = successors.iter().chain(successors).map(|successor| &successor.contact).collect();
        while let Some(successor) = to_ask.front().copied()
            && Instant::now() < limit
        {
            let timeout_now = request::Body::TimeoutNow(wire::TimeoutNow {});
            let asked = self.peers().ask(successor, timeout_now, CALL_LIMIT).await;
            if let Err(error) = &asked {
                tracing::debug!(%error, successor = successor.member.name, "member does not take leadership over");
                to_ask.pop_front();
                if error.code() == Code::FailedPrecondition {
                    to_ask.retain(|other| other.node != successor.node);
                    continue;
                }
            }
            // Each request starts another election, and votes that slow disks are still storing are lost.
            let patience = if asked.is_ok() { MIN_ELECTION_TIMEOUT } else { RETRY };
            let taken = metrics.wait_for(|m| m.current_leader.is_some_and(|leader| leader != m.id));
            if tokio::time::timeout(patience, taken).await.is_ok_and(|seen| seen.is_ok()) {
                tracing::info!(successor = successor.member.name, "leadership handed over");
                return;
            }
        }
        tracing::warn!("no other member took leadership over");
    }

    /// Returns once `remaining` members are a majority. Before that, they could not continue if the others stopped for
    /// good.
    pub async fn until_majority(&self, remaining: usize) {
        let mut metrics = self.raft().metrics();
        let suffice = |m: &Metrics| remaining >= majority(m.membership_config.voter_ids().count());
        // This fails only if Raft has stopped.
        drop(metrics.wait_for(suffice).await);
    }

    /// Announces that this node stops. The leader removes it as [`Shrinking`](crate::Shrinking) says. If all members
    /// stop, none waits for another.
    pub async fn leave(&self) {
        let leaving = async {
            let mut alone = 0;
            while self.status().voters > 1 {
                if let Some(leader) = self.leading_member() {
                    let leave = request::Body::Leave(wire::LeaveRequest { node: self.number() });
                    match self.peers().ask(&leader, leave, LEAVE_LIMIT).await {
                        Ok(()) => return,
                        Err(error) => {
                            tracing::debug!(%error, leader = leader.member.name, "not removed by the leader yet");
                        }
                    }
                }
                if self.another_continues().await {
                    alone = 0;
                    // This node leads if it won an election that began before it stopped.
                    self.hand_over().await;
                } else {
                    alone += 1;
                }
                if alone == ALONE_ATTEMPTS {
                    tracing::info!("stopping while still a voter: no other member continues");
                    return;
                }
                // No event signals that a leader can remove this member.
                tokio::time::sleep(RETRY).await;
            }
        };
        if tokio::time::timeout(LEAVE_LIMIT, leaving).await.is_err() {
            tracing::warn!("stopping while still a voter: no leader removed this member in time");
        }
    }

    /// Whether another voter answers and is not about to stop.
    async fn another_continues(&self) -> bool {
        let (me, peers) = (self.number(), self.peers());
        let answers =
            self.voters().into_iter().filter(|(id, _)| *id != me).map(|(id, member)| async move {
                peers.probe_node(id, &member).await.is_some_and(|state| !state.stops)
            });
        join_all(answers).await.contains(&true)
    }

    /// Stops Raft. Must be the last call.
    pub async fn shutdown(&self) {
        match tokio::time::timeout(STOP_LIMIT, self.raft().shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "Raft stopped with an error"),
            Err(_elapsed) => tracing::warn!("Raft did not stop in time: its log store hangs"),
        }
    }
}

/// A voter that may lead next.
struct Successor {
    contact: Contact,
    last_log: Option<LogId<NodeId>>,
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
