//! Decides whether `--force-new-cluster` may replace the cluster of a log. If that cluster can still have a leader,
//! there would be two.

use super::{Answer, majority};

/// State of the cluster that is to be replaced. Ordered from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OldCluster {
    /// A majority of its voters answers.
    Lives,
    /// It depends on the silent voters.
    Unknown,
    /// So many voters have lost their logs that the others are no majority.
    Lost,
}

/// `voters`: the answer of each voter, this member included. One that lost its log is [`Answer::Blank`].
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
