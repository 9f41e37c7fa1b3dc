//! Replaces a lost leader as soon as voters may vote for another one.
//!
//! openraft starts an election 2.8 to 3.6 s after the last message of the leader: it adds a random election timeout to
//! the lease that voters grant. This task does not wait for the timeout. Members stand one after another instead.
//! No member waits for those with a shorter log, which it would refuse: a follower that
//! [gets batches](crate::core::BatchDelay) has one.

use std::time::Duration;

use futures::future::try_join_all;
use openraft::Instant as _;
use openraft::storage::RaftLogStorage as _;
use runtime::{BoxError, CancellationToken};
use tokio::time::timeout;

use crate::VOTER_LEASE;
use crate::node::Node;
use crate::types::{Contact, Metrics};

/// Interval of checks whether the leader is lost.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How much later the next member stands for election. Its node id is higher, so its vote prevails if the one before
/// still waits.
const DELAY_PER_MEMBER: Duration = Duration::from_millis(300);

/// Makes this node a candidate when its leader is lost. For services that need a new leader sooner than openraft
/// elects one.
pub struct CampaignTask {
    node: Node,
}

impl CampaignTask {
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
            if stood != Some(metrics.vote)
                && self.has_turn(&metrics).await?
                && self.node.majority_lacks_leader().await
                // Comes last, because this node may vote while the others answer.
                && let Ok(_standing) = self.node.liveness().ballot().try_write()
                && self.may_vote().await?
                && self.node.is_eligible()
            {
                stood = Some(metrics.vote);
                tracing::info!(term = metrics.current_term, "the leader is lost; this node stands for election");
                self.node.raft().trigger().elect(false).await?;
            }
            // A lost leader announces nothing: its messages only stop. No turn comes within a lease of the last one.
            let lease = if metrics.state.is_leader() { VOTER_LEASE } else { self.node.liveness().follows_leader_for() };
            tokio::time::sleep(lease.max(CHECK_INTERVAL)).await;
        }
    }

    async fn has_turn(&self, metrics: &Metrics) -> Result<bool, BoxError> {
        let liveness = self.node.liveness();
        let Some(earlier) = earlier(metrics).filter(|_| liveness.leader_lost_for(Duration::ZERO)) else {
            return Ok(false);
        };
        if liveness.leader_lost_for(delay_after(&earlier)) {
            return Ok(true);
        }
        // A log that cannot be read only costs the head start.
        let Ok(own) = self.node.store().clone().get_log_state().await.map(|log| log.last_log_id) else {
            return Ok(false);
        };
        let theirs = try_join_all(earlier.iter().map(|member| self.node.peers().last_entry_of(member)));
        Ok(matches!(timeout(CHECK_INTERVAL, theirs).await, Ok(Ok(theirs)) if theirs.iter().all(|last| *last < own)))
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

/// The members that stand before this node; `None` if it has no vote, or no leader to replace.
fn earlier(metrics: &Metrics) -> Option<Vec<Contact>> {
    let (me, leader) = (metrics.id, metrics.vote.leader_id.node_id);
    let members = metrics.membership_config.membership();
    let may_stand = metrics.vote.is_committed() && leader != me && members.voter_ids().any(|id| id == me);
    let contact = |node| Some(Contact { node, member: members.get_node(&node)?.clone() });
    may_stand.then(|| members.voter_ids().filter(|id| *id < me && *id != leader).filter_map(contact).collect())
}

/// How long a node leaves the election to these members.
fn delay_after(earlier: &[Contact]) -> Duration {
    earlier.iter().map(|_| DELAY_PER_MEMBER).sum()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use super::*;
    use crate::types::{Member, Membership, NodeId, StoredMembership, Vote};

    /// The delay of each member in milliseconds. Member 50 has no vote.
    fn delays(vote: Vote) -> [Option<u128>; 5] {
        [10, 20, 30, 40, 50].map(|me| {
            let nodes: BTreeMap<NodeId, Member> = [10, 20, 30, 40, 50].map(|id| (id, Member::default())).into();
            let members = Membership::new(vec![BTreeSet::from([10, 20, 30, 40])], nodes).expect("all have addresses");
            let membership_config = Arc::new(StoredMembership::new(None, members));
            let earlier = earlier(&Metrics { vote, membership_config, ..Metrics::new_initial(me) })?;
            Some(delay_after(&earlier).as_millis())
        })
    }

    #[test]
    fn voters_stand_one_after_another_for_a_lost_leader() {
        assert_eq!(delays(Vote::new_committed(3, 20)), [Some(0), None, Some(300), Some(600), None]);
        assert_eq!(delays(Vote::new(4, 30)), [None; 5], "an election has begun");
    }
}
