//! Tracks the followers' acknowledgements, from which the leader's lease is computed.
//!
//! A member that accepts a leader's message refuses to vote for anyone else for a fixed time after *receiving* it. The
//! leader's lease is shorter and counts from *sending* it, so the lease expires before another leader can be elected.
//! The exception is a leadership transfer, which the leader itself starts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::NodeId;

/// Time since the process started.
pub type Moment = Duration;

/// What each member has acknowledged to the leader in the current term: the send time of the last message that it
/// accepted, and its match index.
#[derive(Clone, Debug, Default)]
pub struct Acknowledgements {
    term: u64,
    sent: BTreeMap<NodeId, Moment>,
    /// Each member's match index, and the sequence number of the reply that first reported it. Of two members with the
    /// same index, the one that replied first compares as greater.
    matched: BTreeMap<NodeId, (u64, Reverse<u64>)>,
    answers: u64,
}

impl Acknowledgements {
    /// Records that the member `by` accepted a message that was sent at `sent` in `term`. A newer term discards all
    /// earlier acknowledgements, and an older one is ignored.
    pub fn accepted(&mut self, term: u64, by: NodeId, sent: Moment) {
        if term < self.term {
            return;
        }
        if term > self.term {
            self.term = term;
            self.sent.clear();
            self.matched.clear();
        }
        let last = self.sent.entry(by).or_default();
        *last = sent.max(*last);
    }

    /// Records that the member `by` has the entries up to `index`. Call it after [`Acknowledgements::accepted`] for the
    /// same `term`.
    pub fn matches(&mut self, term: u64, by: NodeId, index: u64) {
        if term == self.term {
            self.answers += 1;
            let answer = (index, Reverse(self.answers));
            self.matched.entry(by).and_modify(|last| *last = answer.max(*last)).or_insert(answer);
        }
    }

    /// Returns the match index of the member `by` in `term`: the last entry that it has acknowledged.
    pub fn matched(&self, term: u64, by: NodeId) -> Option<u64> {
        self.matched.get(&by).map(|(index, _)| *index).filter(|_| term == self.term)
    }

    /// Whether the quorum can do without the follower `spare`, because a majority of each configuration acknowledged
    /// its entries before it did. Of two equally up-to-date followers in a cluster of three, only the slower one is
    /// spare.
    pub fn is_spare(&self, term: u64, configs: &[BTreeSet<NodeId>], leader: NodeId, spare: NodeId) -> bool {
        let was_first = |voter: &&NodeId| **voter == leader || self.matched.get(voter) > self.matched.get(&spare);
        let has_majority =
            |voters: &BTreeSet<NodeId>| voters.iter().filter(was_first).count() >= super::majority(voters.len());
        term == self.term && !configs.is_empty() && configs.iter().all(has_majority)
    }

    /// Members that accepted a message sent at `since` or later.
    pub fn since(&self, since: Moment) -> impl Iterator<Item = NodeId> + '_ {
        self.sent.iter().filter(move |(_, sent)| **sent >= since).map(|(member, _)| *member)
    }

    /// Returns the start of the lease: the latest time at which a majority of each configuration is known to have
    /// followed `leader`, or `None` if there is no such majority. `own` counts as the time of the leader's own
    /// acknowledgement.
    pub fn majority(&self, term: u64, configs: &[BTreeSet<NodeId>], leader: NodeId, own: Moment) -> Option<Moment> {
        let followed = |voter: &NodeId| {
            if *voter == leader {
                return Some(own);
            }
            self.sent.get(voter).copied().filter(|_| term == self.term)
        };
        let of_config = |voters: &BTreeSet<NodeId>| {
            let moments = || voters.iter().filter_map(followed);
            moments().filter(|moment| moments().filter(|other| other >= moment).count() > voters.len() / 2).max()
        };
        configs.iter().map(of_config).min().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(ms: u64) -> Moment {
        Moment::from_millis(ms)
    }

    fn acknowledged(of: &[(NodeId, u64)]) -> Acknowledgements {
        let mut acknowledgements = Acknowledgements::default();
        for (member, sent) in of {
            acknowledgements.accepted(3, *member, at(*sent));
        }
        acknowledgements
    }

    fn voters(of: &[NodeId]) -> BTreeSet<NodeId> {
        of.iter().copied().collect()
    }

    #[test]
    fn a_leader_alone_is_followed_by_itself() {
        assert_eq!(Acknowledgements::default().majority(1, &[voters(&[1])], 1, at(5)), Some(at(5)));
    }

    #[test]
    fn a_majority_is_as_old_as_its_oldest_acknowledgement() {
        let three = [voters(&[1, 2, 3])];
        assert_eq!(acknowledged(&[(2, 10), (3, 20)]).majority(3, &three, 1, at(30)), Some(at(20)));
        assert_eq!(acknowledged(&[(3, 20)]).majority(3, &three, 1, at(5)), Some(at(5)));
        assert_eq!(acknowledged(&[]).majority(3, &three, 1, at(30)), None);
        assert_eq!(acknowledged(&[(2, 10), (3, 20)]).majority(3, &[voters(&[1, 2, 3, 4, 5])], 1, at(30)), Some(at(10)));
    }

    #[test]
    fn during_a_change_of_voters_both_configurations_must_follow() {
        let joint = [voters(&[1, 2]), voters(&[1, 3])];
        assert_eq!(acknowledged(&[(2, 10), (3, 20)]).majority(3, &joint, 1, at(30)), Some(at(10)));
        assert_eq!(acknowledged(&[(3, 20)]).majority(3, &joint, 1, at(30)), None);
    }

    #[test]
    fn a_follower_is_spare_if_other_voters_make_a_majority_with_its_entries() {
        let mut known = acknowledged(&[(2, 0), (3, 0), (4, 0)]);
        for (member, index) in [(2, 10), (3, 9), (4, 12)] {
            known.matches(3, member, index);
        }
        let spare = |configs: &[BTreeSet<NodeId>]| [2, 3].map(|member| known.is_spare(3, configs, 1, member));
        assert_eq!(spare(&[voters(&[1, 2, 3])]), [false, true], "4 does not vote");
        assert_eq!(spare(&[voters(&[1, 2, 3, 4, 5])]), [false, true]);
        assert_eq!(spare(&[voters(&[1, 2, 3, 5, 6])]), [false, false], "two voters are silent");
        assert_eq!(spare(&[voters(&[1, 2, 3]), voters(&[1, 3, 5])]), [false, false]);
        assert_eq!(spare(&[]), [false, false]);
        known.matches(3, 3, 10);
        known.matches(3, 2, 10);
        assert_eq!([2, 3].map(|member| known.is_spare(3, &[voters(&[1, 2, 3])], 1, member)), [false, true]);
    }

    #[test]
    fn acceptance_in_another_term_proves_nothing() {
        let three = [voters(&[1, 2, 3])];
        assert_eq!(acknowledged(&[(2, 10)]).majority(4, &three, 1, at(30)), None);
        let mut later = acknowledged(&[(2, 10)]);
        later.accepted(4, 3, at(40));
        later.accepted(3, 2, at(50));
        assert_eq!(later.majority(4, &three, 1, at(60)), Some(at(40)));
        assert_eq!(later.majority(3, &three, 1, at(60)), None);
    }

    #[test]
    fn a_late_answer_does_not_replace_a_newer_one() {
        let three = [voters(&[1, 2, 3])];
        assert_eq!(acknowledged(&[(2, 20), (2, 10)]).majority(3, &three, 1, at(30)), Some(at(20)));
    }
}
