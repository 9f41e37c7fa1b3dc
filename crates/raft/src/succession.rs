//! Replaces a lost leader as soon as voters may vote for another one.
//!
//! openraft starts an election 2.8 to 3.6 s after the last message of the leader: it adds a random election timeout to
//! the lease that voters grant. This task does not wait for the timeout. Members stand one after another instead.

use std::time::Duration;

use openraft::Instant as _;
use runtime::{BoxError, CancellationToken};

use crate::VOTER_LEASE;
use crate::node::Node;
use crate::types::Metrics;

/// Interval of checks whether the leader is lost.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How much later the next member stands for election. Its node id is higher, so its vote prevails if the one before
/// still waits.
const DELAY_PER_MEMBER: Duration = Duration::from_millis(300);

/// Makes this node a candidate when its leader is lost. For services that need a new leader sooner than openraft
/// elects one.
pub struct SuccessionTask {
    node: Node,
}

impl SuccessionTask {
    /// `node` stands for election once its leader is lost.
    pub fn new(node: Node) -> Self {
        Self { node }
    }

    /// Runs until `stop` is cancelled. Fails if Raft has ended.
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            ended = self.replace_lost_leaders() => ended,
        }
    }

    async fn replace_lost_leaders(&self) -> Result<(), BoxError> {
        // Metrics may be outdated: a node stands once for each lost leader.
        let mut stood = None;
        loop {
            let metrics = self.node.metrics();
            let is_due = delay(&metrics).is_some_and(|delay| self.node.liveness().leader_lost_for(delay));
            if is_due
                && stood != Some(metrics.vote)
                && self.node.majority_lacks_leader().await
                // Comes last, because this node may vote while the others answer.
                && self.may_vote().await?
                && self.node.is_eligible()
            {
                stood = Some(metrics.vote);
                tracing::info!(term = metrics.current_term, "the leader is lost; this node stands for election");
                self.node.raft().trigger().elect(false).await?;
            }
            // A lost leader announces nothing: its messages only stop.
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Whether this node may vote for a new leader, itself included. Asks Raft's core, because metrics show a vote or a
    /// new leader only when the disk has stored it.
    async fn may_vote(&self) -> Result<bool, BoxError> {
        let may_vote = self.node.raft().with_raft_state(|state| {
            let last_vote = state.vote_last_modified();
            last_vote.is_none_or(|at| at.elapsed() >= VOTER_LEASE)
        });
        Ok(may_vote.await?)
    }
}

/// How long this node leaves the election to others; `None` if it has no vote, or no leader to replace.
fn delay(metrics: &Metrics) -> Option<Duration> {
    let (me, leader) = (metrics.id, metrics.vote.leader_id.node_id);
    let members = metrics.membership_config.membership();
    let may_stand = metrics.vote.is_committed() && leader != me && members.voter_ids().any(|id| id == me);
    let earlier = members.voter_ids().filter(|id| *id < me && *id != leader).count();
    may_stand.then(|| DELAY_PER_MEMBER * u32::try_from(earlier).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use crate::types::{Membership, StoredMembership, Vote};

    use super::*;
    use crate::types::{Member, NodeId};

    /// The delay of each member. Member 50 has no vote.
    fn delays(vote: Vote) -> [Option<Duration>; 5] {
        [10, 20, 30, 40, 50].map(|me| {
            let nodes: BTreeMap<NodeId, Member> = [10, 20, 30, 40, 50].map(|id| (id, Member::default())).into();
            let members = Membership::new(vec![BTreeSet::from([10, 20, 30, 40])], nodes).expect("all have addresses");
            let membership_config = Arc::new(StoredMembership::new(None, members));
            delay(&Metrics { vote, membership_config, ..Metrics::new_initial(me) })
        })
    }

    #[test]
    fn voters_stand_one_after_another_for_a_lost_leader() {
        let after = |members| Some(DELAY_PER_MEMBER * members);
        assert_eq!(delays(Vote::new_committed(3, 20)), [after(0), None, after(1), after(2), None]);
        assert_eq!(delays(Vote::new(4, 30)), [None; 5], "an election has begun");
    }
}
