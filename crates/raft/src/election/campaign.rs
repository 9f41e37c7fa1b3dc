//! Speeds up failover by starting an election as soon as the voters' *lease* has expired. That is the time after a
//! leader's last message in which they vote for no other member.
//!
//! openraft waits 2.8 to 3.6 s after the leader's last message, because it adds a random election timeout to the lease.
//! This task skips the timeout. The members become candidates one after another instead, in the order of their node
//! ids. A member does not wait if all members before it have shorter logs, since it would refuse them its vote. That is
//! typical of a follower that [gets its entries in batches](crate::core::BatchDelay).

use std::time::Duration;

use futures::future::join_all;
use openraft::Instant as _;
use openraft::storage::RaftLogStorage as _;
use runtime::{BoxError, CancellationToken};
use tokio::time::timeout;

use crate::VOTER_LEASE;
use crate::node::Node;
use crate::transport::codec;
use crate::types::{Contact, Metrics};

/// Interval of checks whether the leader is lost.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Delay between the candidacies of two consecutive members. Within it, the first candidate normally gets the second
/// member's vote, which ends that member's candidacy before it begins.
const DELAY_PER_MEMBER: Duration = Duration::from_millis(300);

/// Makes this node a candidate when its leader is lost. For services that need a new leader sooner than openraft
/// elects one.
pub struct CampaignTask {
    node: Node,
}

impl CampaignTask {
    /// Creates the task for `node`. It does nothing until it is run.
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
        // Metrics may be stale, so remember the lost leader's term and id, and start only one election to replace it.
        let mut stood = None;
        loop {
            let metrics = self.node.metrics();
            if stood != Some(metrics.vote)
                && self.has_turn(&metrics).await?
                && self.node.could_win().await
                // Checked last, because this node may grant a vote while it waits for the answers.
                && let Ok(_standing) = self.node.liveness().ballot().try_write()
                && self.may_vote().await?
                && self.node.is_eligible()
            {
                stood = Some(metrics.vote);
                tracing::info!(term = metrics.current_term.0, "the leader is lost; this node stands for election");
                self.node.raft().trigger().elect(false).await?;
            }
            // Polls, because no event signals a lost leader. No election is due before the lease has expired.
            let lease = if metrics.state.is_leader() { VOTER_LEASE } else { self.node.liveness().follows_leader_for() };
            tokio::time::sleep(lease.max(CHECK_INTERVAL)).await;
        }
    }

    /// Whether the leader is lost and this node is next to become a candidate: the members before it have had their
    /// time, or all of them have shorter logs.
    async fn has_turn(&self, metrics: &Metrics) -> Result<bool, BoxError> {
        let liveness = self.node.liveness();
        let Some(earlier) = earlier(metrics).filter(|_| liveness.leader_lost_for(Duration::ZERO)) else {
            return Ok(false);
        };
        if liveness.leader_lost_for(delay_after(&earlier)) {
            return Ok(true);
        }
        // If the log cannot be read, this node just waits for its regular place in the order.
        let Ok(own) = self.node.store().clone().get_log_state().await.map(|log| log.last_log_id) else {
            return Ok(false);
        };
        let states = join_all(earlier.iter().map(|other| self.node.peers().probe_node(other.node, &other.member)));
        let is_behind = |state: &Option<_>| state.as_ref().is_some_and(|state| codec::history_in(state).last() < own);
        Ok(timeout(CHECK_INTERVAL, states).await.is_ok_and(|states| states.iter().all(is_behind)))
    }

    /// Whether this node may vote for a new leader, itself included. It asks openraft's main loop directly, because the
    /// metrics show a vote or a new leader only once that is on the disk.
    async fn may_vote(&self) -> Result<bool, BoxError> {
        let may_vote = self.node.raft().with_raft_state(|state| {
            let last_vote = state.vote_last_modified();
            last_vote.is_none_or(|at| at.elapsed() >= VOTER_LEASE)
        });
        Ok(may_vote.await?)
    }
}

/// Returns the voters that become candidates before this node: those with a lower node id, except the lost leader.
/// Returns `None` if this node is not a voter, or has no other leader to replace.
fn earlier(metrics: &Metrics) -> Option<Vec<Contact>> {
    let (me, leader) = (metrics.id, metrics.vote.leader_id.node_id);
    let members = metrics.membership_config.membership();
    let may_stand = metrics.vote.is_committed() && leader != me && members.voter_ids().any(|id| id == me);
    let contact = |node| Some(Contact { node, member: members.get_node(&node)?.clone() });
    may_stand.then(|| members.voter_ids().filter(|id| *id < me && *id != leader).filter_map(contact).collect())
}

/// Returns how long a node waits for the `earlier` members to win the election before it becomes a candidate itself.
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
        assert_eq!(delays(Vote::new_committed(crate::Term(3), 20)), [Some(0), None, Some(300), Some(600), None]);
        assert_eq!(delays(Vote::new(crate::Term(4), 30)), [None; 5], "an election has begun");
    }
}
