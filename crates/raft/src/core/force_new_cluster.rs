//! Decides whether `--force-new-cluster` may replace the cluster that a member's log belongs to. Replacing a cluster
//! that can still elect a leader would cause a split brain.

use super::{Answer, majority};

/// State of the cluster that is to be replaced. Ordered from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OldCluster {
    /// A majority of its voters answers and still has its logs.
    Lives,
    /// Whether it still has a quorum depends on voters that do not answer.
    Unknown,
    /// The voters that may still have their logs are too few for a quorum.
    Lost,
}

/// Classifies the old cluster by the answer of each of its voters, this member included. A voter that lost its log must
/// be passed as [`Answer::Blank`], and one that answers but stays out of elections as `Answer::Silent`.
pub fn old_cluster(voters: &[Answer]) -> OldCluster {
    let count = |answer| voters.iter().filter(|voter| **voter == answer).count();
    let with_logs = voters.len() - count(Answer::Blank);
    if with_logs < majority(voters.len()) {
        OldCluster::Lost
    } else if with_logs - count(Answer::Silent) < majority(voters.len()) {
        OldCluster::Unknown
    } else {
        OldCluster::Lives
    }
}

#[cfg(test)]
mod tests {
    use super::Answer::{Belongs, Blank, Silent};
    use super::*;

    #[test]
    fn a_cluster_is_lost_only_if_no_majority_can_have_logs() {
        assert_eq!(old_cluster(&[Belongs]), OldCluster::Lives);
        assert_eq!(old_cluster(&[Belongs, Belongs, Blank]), OldCluster::Lives);
        assert_eq!(old_cluster(&[Belongs, Silent, Blank]), OldCluster::Unknown);
        assert_eq!(old_cluster(&[Belongs, Blank, Blank]), OldCluster::Lost);
    }
}
