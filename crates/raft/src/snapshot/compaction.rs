//! Bounds the memory and the log of a member whose state machine is on disk. It triggers a *checkpoint*, which is the
//! snapshot of such a state, when too many changes are only in memory or the log has grown, unless the service has
//! postponed checkpoints. It also purges the entries that the last checkpoint covers.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use crate::core::LogLimits;
use crate::node::Node;
use crate::state_machine::Checkpoints;
use crate::transport::service::PeerService;
use crate::types::Metrics;

/// A snapshot is due at the latest when this many bytes of log have been applied since the last one.
const LOG_DUE: u64 = 32 << 20;
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a peer may be unresponsive before the leader stops keeping log entries for it, or a follower discards a
/// partly received snapshot. It allows for a follower not answering while it installs a snapshot.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

pub struct Compaction {
    pub node: Node,
    pub service: PeerService,
    pub state: Arc<dyn Checkpoints>,
    pub limits: LogLimits,
}

impl Compaction {
    /// Runs the compaction loop forever.
    pub async fn run(&self) -> Infallible {
        loop {
            self.service.drop_snapshots_older_than(GRACE_PERIOD).await;
            let (store, metrics) = (self.node.store(), self.node.metrics());
            let snapshot = metrics.snapshot.map(|id| id.index);
            let applied = metrics.last_applied.map_or(0, |id| id.index);
            let is_long = store.log_bytes(snapshot, applied) > LOG_DUE.min(self.limits.max);
            // Triggers fail only if Raft has stopped, and the task that runs this one reports why.
            if (is_long || self.state.is_due()) && !self.node.postpones_checkpoints() {
                drop(self.node.raft().trigger().snapshot().await);
            }
            let last = snapshot.and_then(|snapshot| store.last_to_purge(snapshot, self.first_needed(&metrics)));
            if let Some(last) = last.filter(|last| Some(*last) > metrics.purged.map(|id| id.index)) {
                drop(self.node.raft().trigger().purge_log(last).await);
            }
            // Also polls, because no event signals that a follower has caught up or is lost.
            tokio::select! {
                biased;
                () = self.state.grown() => {}
                () = self.node.tick(CHECK_INTERVAL) => {}
            }
        }
    }

    /// Returns the lowest log index that is still needed by a follower that has answered within `GRACE_PERIOD`.
    fn first_needed(&self, metrics: &Metrics) -> Option<u64> {
        let liveness = self.node.liveness();
        let followers = liveness.followers(liveness.now().saturating_sub(GRACE_PERIOD));
        let following = metrics.replication.iter().flatten().filter(|(id, _)| followers.contains(id));
        following.map(|(_, matched)| matched.map_or(0, |id| id.index + 1)).min()
    }
}
