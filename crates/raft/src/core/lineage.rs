//! Decides which of two clusters has replaced the other.
//!
//! Disaster recovery, such as `--force-new-cluster`, creates a cluster with a new id, which remembers the ids of its
//! predecessors. When a member of a predecessor sees that list, it must stop.

use bytes::Bytes;

use crate::types::ClusterId;

/// The clusters that a cluster has replaced, directly or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage(Vec<ClusterId>);

impl Lineage {
    /// The reverse of [`Lineage::bytes`].
    pub fn parse(bytes: &[u8]) -> Self {
        Self(bytes.chunks(size_of::<ClusterId>()).filter_map(ClusterId::parse).collect())
    }

    /// Encodes the lineage as concatenated cluster ids, for the wire and the store.
    pub fn bytes(&self) -> Bytes {
        self.0.iter().flat_map(|cluster| cluster.bytes()).collect()
    }

    /// Appends each of `clusters` that is not in the lineage yet.
    #[must_use]
    pub fn with(mut self, clusters: impl IntoIterator<Item = ClusterId>) -> Self {
        for cluster in clusters {
            if !self.has(cluster) {
                self.0.push(cluster);
            }
        }
        self
    }

    /// The replaced clusters, in the order in which they became known.
    pub fn clusters(&self) -> &[ClusterId] {
        &self.0
    }

    /// Whether `cluster` is among the replaced clusters.
    pub fn has(&self, cluster: ClusterId) -> bool {
        self.0.contains(&cluster)
    }

    /// Whether the cluster `own`, whose lineage is `self`, has been replaced by `other`, whose lineage is `theirs`. If
    /// each lists the other, neither counts as replaced.
    pub fn gives_way(&self, own: ClusterId, other: ClusterId, theirs: &Self) -> bool {
        own != other && !self.has(other) && theirs.has(own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_gives_way_to_its_successors_and_never_do_both() {
        let [old, new, unknown] = [ClusterId::mint(), ClusterId::mint(), ClusterId::UNKNOWN];
        for (of_old, of_new, expected) in [
            (vec![], vec![], false),
            (vec![], vec![old], true),
            (vec![], vec![unknown], false),
            (vec![unknown], vec![unknown, old], true),
            (vec![unknown], vec![unknown], false),
            (vec![new], vec![old], false),
        ] {
            let [of_old, of_new] = [of_old, of_new].map(|clusters| Lineage::parse(&Lineage(clusters).bytes()));
            assert_eq!(of_old.gives_way(old, new, &of_new), expected, "{of_old:?}, {of_new:?}");
            assert!(!of_new.gives_way(new, old, &of_old) && !of_new.gives_way(new, new, &of_new));
        }
    }
}
