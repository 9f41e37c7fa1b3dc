//! At most one replica acts as the leader at any time (by its lease), and leaders follow each other in order.
//!
//! openraft orders leaders by term and node id. If a lower leader follows a higher one, a voter has forgotten its vote.
//! Only leaders that a majority follows count: two members may win the votes of one term, because a voter may change to
//! the higher node id, and the lower one then commits nothing.

use raft::NodeId;

use super::replica::Process;
use super::world::{Cluster, Seen};
use super::{Chaos, Fault, Invariant, catches, hold_under, holds};

/// The replicas that act as leaders. Empty after events that cannot change them.
fn acting<'a>(cluster: &'a Cluster, seen: &Seen) -> impl Iterator<Item = &'a Process> {
    let may_have_changed = matches!(seen, Seen::Led | Seen::Look);
    cluster.replicas.iter().flatten().filter(move |p| may_have_changed && cluster.decides(p.index) && p.leads())
}

/// Checks the lease, which the hub obeys.
pub struct OneActing;

impl Invariant for OneActing {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        let acting: Vec<_> = acting(cluster, seen).map(|p| p.index).collect();
        if acting.len() > 1 { Err(format!("replicas {acting:?} act as leaders")) } else { Ok(()) }
    }
}

/// Checks Raft's own promise, which requires that a vote is written before it is granted.
#[derive(Default)]
pub struct InOrder {
    /// Term and node id of the last leader.
    last: (u64, NodeId),
}

impl Invariant for InOrder {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        for leader in acting(cluster, seen).filter_map(Process::leader_id) {
            let last = std::mem::replace(&mut self.last, leader);
            if leader < last {
                return Err(format!("leader {leader:?} acts after {last:?} (term, node id)"));
            }
        }
        Ok(())
    }
}

#[test]
fn at_most_one_replica_acts_as_the_leader() {
    holds("one acting leader");
}

#[test]
fn leaders_follow_each_other_in_order() {
    holds("leaders in order");
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_leader_that_counts_missing_acknowledgements_is_noticed() {
    catches("one acting leader", (Fault::ForgedAcknowledgement, Chaos::Everything), 100);
}

#[test]
fn contested_elections_have_one_outcome() {
    hold_under(Chaos::Elections, &["one acting leader", "leaders in order"], 40);
}

/// The voter of the new leader follows the old one again, so both lead by the same vote.
#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_vote_that_a_disk_did_not_write_is_noticed() {
    for invariant in ["one acting leader", "leaders in order"] {
        catches(invariant, (Fault::LyingDisk, Chaos::Elections), 200);
    }
}
