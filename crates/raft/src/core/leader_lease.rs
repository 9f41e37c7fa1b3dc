//! Tracks the followers' acknowledgements, from which the leader's lease is computed.
//!
//! A member that accepts a leader's message refuses to vote for anyone else for a fixed time after *receiving* it. The
//! leader's lease is shorter and counts from *sending* it, so the lease expires before another leader can be elected.
//! The exception is a leadership transfer, which the leader itself starts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::NodeId;

/// Time since the process started.
pub type Moment = Duration;

/// The commit index is sampled at most this often, which is the precision of a member's lag.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Number of samples that are kept. A lag of more than ten minutes may thus be reported as ten minutes.
const MAX_SAMPLES: usize = 600;

/// What each member has acknowledged to the leader in the current term: the send time of the last message that it
/// accepted, and its match index.
#[derive(Clone, Debug, Default)]
pub struct Acknowledgements {
    term: u64,
    sent: BTreeMap<NodeId, Moment>,
    /// Each member's match index, and the sequence number of the reply that first reported it. Of two members with the
    /// same index, the one that replied first compares as greater.
    matched: BTreeMap<NodeId, (u64, Reverse<u64>)>,
    /// Number of replies with a match index so far, which gives each its sequence number.
    answers: u64,
    /// Samples of the leader's commit index with their times, oldest first.
    commits: VecDeque<(u64, Moment)>,
}

impl Acknowledgements {
    /// Records that the member `by` accepted a message that was sent at `sent` in `term`. A newer term discards all
    /// earlier acknowledgements, and an older one is ignored.
    pub fn accepted(&mut self, term: u64, by: NodeId, sent: Moment) {
        if term < self.term {
            return;
        }
        if term > self.term {
            *self = Self { term, ..Self::default() };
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

    /// Records that the entries up to `index` were committed at the time `at`.
    pub fn committed(&mut self, term: u64, index: u64, at: Moment) {
        if term == self.term && self.commits.back().is_none_or(|last| last.0 < index && last.1 + SAMPLE_INTERVAL <= at)
        {
            self.commits.push_back((index, at));
        }
        if self.commits.len() > MAX_SAMPLES {
            self.commits.pop_front();
        }
    }

    /// Returns the member that is furthest behind, and how old the first committed entry that it lacks was at its last
    /// answer. Only members count that accepted a message sent at `since` or later.
    pub fn slowest(&self, since: Moment) -> Option<(NodeId, Duration)> {
        let lag = |member| {
            let matched = self.matched(self.term, member);
            let (_, committed) =
                self.commits.get(self.commits.partition_point(|(index, _)| Some(*index) <= matched))?;
            Some((member, self.sent.get(&member)?.saturating_sub(*committed)))
        };
        self.since(since).filter_map(lag).max_by_key(|(_, lag)| *lag)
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

    #[test]
    fn a_member_lags_by_the_age_of_the_first_entry_that_it_lacks_and_only_while_it_answers() {
        let mut acknowledgements = acknowledged(&[(2, 9000), (3, 9000), (4, 8000)]);
        for second in 0..9 {
            acknowledgements.committed(3, 10 * second, at(1000 * second));
        }
        for (member, index) in [(2, 80), (3, 55), (4, 15)] {
            acknowledgements.matches(3, member, index);
        }
        assert_eq!(acknowledgements.slowest(at(0)), Some((4, at(6000))));
        assert_eq!(acknowledgements.slowest(at(8500)), Some((3, at(3000))));
        acknowledgements.matches(3, 3, 80);
        assert_eq!(acknowledgements.slowest(at(8500)), None);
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
