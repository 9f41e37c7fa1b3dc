//! Proves that a leader still leads, by when it sent the messages that other members accepted.
//!
//! A member that accepts a leader's message votes for no other member for some time after the message arrived. The
//! leader counts a shorter time, from when it sent the message.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::NodeId;

/// Time since the process started.
pub type Moment = Duration;

/// When the leader sent the last message that each member accepted in the current term.
#[derive(Clone, Debug, Default)]
pub struct Acknowledgements {
    term: u64,
    sent: BTreeMap<NodeId, Moment>,
    /// The last entry that each member said it has. Of two with the same entry, the one that said so first is greater.
    matched: BTreeMap<NodeId, (u64, Reverse<u64>)>,
    answers: u64,
}

impl Acknowledgements {
    /// The member `by` accepted a message that was sent at `sent`.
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

    /// The member `by` said in `term`, after [`Acknowledgements::accepted`], that it has the entries up to `index`.
    pub fn matches(&mut self, term: u64, by: NodeId, index: u64) {
        if term == self.term {
            self.answers += 1;
            let answer = (index, Reverse(self.answers));
            self.matched.entry(by).and_modify(|last| *last = answer.max(*last)).or_insert(answer);
        }
    }

    /// The last entry that a member said it has in `term`.
    pub fn matched(&self, term: u64, by: NodeId) -> Option<u64> {
        self.matched.get(&by).map(|(index, _)| *index).filter(|_| term == self.term)
    }

    /// Whether a majority of each configuration had the entries of the member `spare` before it. So of two followers
    /// with the same entries only one is spare.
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

    /// The last time at which a majority of each configuration followed `leader`; `None` if there was none. `own`:
    /// until when the leader followed itself.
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
