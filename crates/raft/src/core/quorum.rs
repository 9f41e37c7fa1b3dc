//! Computes quorum sizes, and decides which voters the leader removes when members stop.

use std::collections::BTreeSet;

use crate::NodeId;

/// Returns the voters to remove, given that the members in `lost` are stopping or unreachable.
///
/// All lost voters are removed if that lowers the quorum, so that the cluster tolerates one more failure. Otherwise
/// none is, and they count again as soon as they return. For example, one lost voter of three stays, but two of five
/// are removed.
pub fn losing_votes(voters: &BTreeSet<NodeId>, lost: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let gone: BTreeSet<_> = voters.intersection(lost).copied().collect();
    // Removing voters never raises the quorum, so it either stays the same or drops.
    if majority(voters.len() - gone.len()) == majority(voters.len()) { BTreeSet::new() } else { gone }
}

/// Returns the quorum size for this number of voters.
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn losing(voters: &[NodeId], lost: &[NodeId]) -> Vec<NodeId> {
        let set = |of: &[NodeId]| of.iter().copied().collect();
        losing_votes(&set(voters), &set(lost)).into_iter().collect()
    }

    #[test]
    fn one_stopped_member_of_three_or_five_keeps_its_vote() {
        assert!(losing(&[1, 2, 3], &[3]).is_empty());
        assert!(losing(&[1, 2, 3, 4, 5], &[5]).is_empty());
    }

    #[test]
    fn without_a_majority_all_stopped_members_lose_their_votes() {
        assert_eq!(losing(&[1, 2, 3], &[2, 3]), [2, 3]);
        assert_eq!(losing(&[1, 2], &[2]), [2]);
        assert_eq!(losing(&[1, 2, 3, 4, 5], &[3, 4, 5]), [3, 4, 5]);
    }

    #[test]
    fn two_of_five_and_one_of_four_lose_their_votes() {
        assert_eq!(losing(&[1, 2, 3, 4, 5], &[4, 5]), [4, 5]);
        assert_eq!(losing(&[1, 2, 3, 4], &[4]), [4]);
    }

    #[test]
    fn members_without_a_vote_do_not_count_as_lost_voters() {
        assert!(losing(&[1, 2, 3], &[3, 4, 5]).is_empty());
    }
}
