//! Stops a member in order, after it has handed leadership over: it gives its vote up, and ends Raft.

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
/// Attempts to leave in a row at which no other member continues, after which none is expected to. One is not enough,
/// because a busy member may answer late.
const ALONE_ATTEMPTS: u32 = 3;
/// Raft does not stop while its core waits for a disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

impl Node {
    /// Returns once `remaining` members are a majority. Before that, they could not continue if the others stopped for
    /// good.
    pub async fn until_majority(&self, remaining: usize) {
        let mut metrics = self.raft().metrics();
        let suffice = |m: &Metrics| remaining >= majority(m.membership_config.voter_ids().count());
        // This fails only if Raft has stopped.
        drop(metrics.wait_until(suffice).await);
    }

    /// Announces that this node stops. The leader removes it as [`Shrinking`](crate::Shrinking) says. If all members
    /// stop, none waits for another.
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
                    // This node leads if it won an election that began before it stopped.
                    self.transfer_leadership().await;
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

    /// Like [`Node::shutdown`]. Also records where the log ends, so that the next start notices a loss.
    pub async fn close(&self) {
        self.shutdown().await;
        if !matches!(tokio::time::timeout(STOP_TIMEOUT, self.store().close()).await, Ok(Ok(()))) {
            tracing::debug!("the end of the log is not recorded");
        }
    }

    /// Stops Raft. Must be the last call.
    pub async fn shutdown(&self) {
        match tokio::time::timeout(STOP_TIMEOUT, self.raft().shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "Raft stopped with an error"),
            Err(_elapsed) => tracing::warn!("Raft did not stop in time: its log store hangs"),
        }
    }
}
