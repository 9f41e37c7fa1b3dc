//! Graceful shutdown of a member after it has transferred leadership: it tells the leader that it is leaving, and then
//! stops Raft.

use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver as _;
use proto::raft::v1::{self as wire, request};

use crate::core::majority;
use crate::node::Node;
use crate::types::Metrics;

/// Time limit for leaving. The leader may be handing over at the same time.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(8);
/// Pause after a failed request to leave.
const RETRY: Duration = Duration::from_millis(250);
/// A member gives up leaving after this many consecutive attempts find no other voter that keeps running. One attempt
/// is not enough, because a busy member may answer late.
const ALONE_ATTEMPTS: u32 = 3;
/// Timeout for stopping Raft, and for closing the store. Either would wait forever for a disk that hangs.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

impl Node {
    /// Waits until the number of voters has shrunk so far that `remaining` members form a quorum. Until then, those
    /// members could not continue if the others stopped permanently.
    pub async fn until_majority(&self, remaining: usize) {
        let mut metrics = self.raft().metrics();
        let suffice = |m: &Metrics| remaining >= majority(m.membership_config.voter_ids().count());
        // This fails only if Raft has stopped.
        drop(metrics.wait_until(suffice).await);
    }

    /// Tells the leader that this node is stopping. The [`Shrinking`](crate::Shrinking) policy decides whether the
    /// leader removes it. Gives up after a timeout, or early if all other voters are stopping or unreachable. Does
    /// nothing if the cluster has only one voter.
    pub async fn leave(&self) {
        let leaving = async {
            let mut alone = 0;
            while self.status().voters > 1 {
                if let Some(leader) = self.leading_member() {
                    let leave = request::Body::Leave(wire::LeaveRequest { node: self.number() });
                    match self.peers().ask(&leader, leave, LEAVE_TIMEOUT).await {
                        Ok(()) => return,
                        Err(error) => {
                            tracing::debug!(%error, leader = leader.member.name, "not removed by the leader yet");
                        }
                    }
                }
                if self.another_continues().await {
                    alone = 0;
                    // This node may have become the leader, through an election that began before it started to stop.
                    self.transfer_leadership().await;
                } else {
                    alone += 1;
                }
                if alone == ALONE_ATTEMPTS {
                    tracing::info!("stopping while still a voter: no other member continues");
                    return;
                }
                // Polls, because no event signals that a leader is able to remove this member.
                tokio::time::sleep(RETRY).await;
            }
        };
        if tokio::time::timeout(LEAVE_TIMEOUT, leaving).await.is_err() {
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

    /// Like [`Node::shutdown`]. Also tries to record where the log ends, so that the next start notices if entries are
    /// missing.
    pub async fn close(&self) {
        self.shutdown().await;
        if !matches!(tokio::time::timeout(STOP_TIMEOUT, self.store().close()).await, Ok(Ok(()))) {
            tracing::debug!("the end of the log is not recorded");
        }
    }

    /// Returns the index of the last entry that this node has synced, for [`Store::reopen`](crate::Store::reopen). Call
    /// it after [`Node::close`]. It is `None` if the disk is still writing.
    pub fn synced(&self) -> Option<u64> {
        self.store().synced()
    }

    /// Stops Raft. The node takes no part in the cluster afterwards.
    pub async fn shutdown(&self) {
        match tokio::time::timeout(STOP_TIMEOUT, self.raft().shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "Raft stopped with an error"),
            Err(_elapsed) => tracing::warn!("Raft did not stop in time: its log store hangs"),
        }
    }
}
