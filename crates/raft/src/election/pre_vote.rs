//! Lets this node stand for election on its own initiative only while a majority has no leader.
//!
//! A candidate begins a new term, and the current leader steps down when it sees that term. So a member that was
//! suspended or partitioned would depose a healthy leader when it returns. The Raft thesis prevents this with Pre-Vote.
//! Members of earlier releases do not answer openraft's Pre-Vote requests, so this task polls the voters with status
//! probes instead.

use std::time::Duration;

use openraft::ServerState;
use runtime::{BoxError, CancellationToken};

use crate::election::abstention::LogComparison;
use crate::node::Node;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Switches openraft's elections on and off.
pub struct PreVoteTask {
    node: Node,
}

impl PreVoteTask {
    pub(crate) fn new(node: Node) -> Self {
        Self { node }
    }

    /// Runs until stopped. Fails if the log cannot be read.
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            failed = self.switch_elections() => failed,
        }
    }

    async fn switch_elections(&self) -> Result<(), BoxError> {
        let mut comparison = LogComparison::new();
        loop {
            comparison.attempt(&self.node).await?;
            let leads = self.node.metrics().state == ServerState::Leader;
            // Eligibility is checked last, because the node may begin to stop while it waits for the answers.
            let may_stand = !leads && self.node.majority_lacks_leader().await && self.node.is_eligible();
            self.node.raft().runtime_config().elect(may_stand);
            // Polls, because no event signals a lost leader.
            self.node.tick(CHECK_INTERVAL).await;
        }
    }
}
