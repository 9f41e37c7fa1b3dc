//! Keeps memory and log of a member with a durable state small: begins checkpoints and snapshots, and purges entries.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use runtime::BoxError;

use crate::core::LogLimits;
use crate::node::Node;
use crate::state_machine::Checkpoints;
use crate::transport::service::PeerService;
use crate::types::Metrics;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After so long without a sign, the leader keeps no entries for a member, and a member drops an incomplete snapshot.
/// A member is silent while it installs a snapshot.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

pub struct Compaction {
    pub node: Node,
    pub service: PeerService,
    pub state: Arc<dyn Checkpoints>,
    pub limits: LogLimits,
}

impl Compaction {
    /// Fails if a checkpoint cannot be written.
    pub async fn run(&self) -> Result<Infallible, BoxError> {
        loop {
            self.service.drop_snapshots_older_than(GRACE_PERIOD).await;
            let (store, metrics) = (self.node.store(), self.node.metrics());
            let snapshot = metrics.snapshot.map(|id| id.index);
            let applied = metrics.last_applied.map_or(0, |id| id.index);
            let may_begin = !self.node.postpones_checkpoints();
            let is_due = may_begin && self.state.is_due();
            let is_long = may_begin && store.log_bytes(snapshot, applied) > self.state.log_limit(self.limits.most);
            // Triggers fail only if Raft has stopped, and the task that runs this one reports why.
            if is_long || (is_due && store.format() > 1) {
                drop(self.node.raft().trigger().snapshot().await);
            } else if is_due {
                self.state.free_memory().await?;
            }
            let last = snapshot.and_then(|snapshot| store.last_to_purge(snapshot, self.first_needed(&metrics)));
            if let Some(last) = last.filter(|last| Some(*last) > metrics.purged.map(|id| id.index)) {
                drop(self.node.raft().trigger().purge_log(last).await);
            }
            // Nothing announces that a member has caught up, or is lost.
            tokio::select! {
                biased;
                () = self.state.grown() => {}
                () = self.node.tick(CHECK_INTERVAL) => {}
            }
        }
    }

    /// The first entry that a member lacks which follows this node.
    fn first_needed(&self, metrics: &Metrics) -> Option<u64> {
        let liveness = self.node.liveness();
        let followers = liveness.followers(liveness.now().saturating_sub(GRACE_PERIOD));
        let following = metrics.replication.iter().flatten().filter(|(id, _)| followers.contains(id));
        following.map(|(_, matched)| matched.map_or(0, |id| id.index + 1)).min()
    }
}
