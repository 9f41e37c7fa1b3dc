//! The safety check of `--force-new-cluster` for a member with a log. It probes the other members first, so that the
//! flag causes no split brain in a cluster that is still alive.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use proto::raft::v1::ProbeReply;
use tokio::time::Instant;

use crate::LEADER_LEASE;
use crate::core::{Answer, OldCluster, old_cluster};
use crate::transport::network::Peers;
use crate::types::{ClusterId, Membership, NodeId};

/// Pause after each round of probes.
const RETRY: Duration = Duration::from_millis(250);

/// Whether the cluster with these members has lost its quorum. Unreachable members count as lost once they have had
/// enough time to answer.
pub async fn is_lost(peers: &Peers, members: &Membership) -> bool {
    let began = Instant::now();
    loop {
        let waited = began.elapsed();
        match ask(peers, members).await {
            OldCluster::Lost => return true,
            // A leader that has just lost its quorum still claims to lead until its lease expires.
            OldCluster::Lives if waited > LEADER_LEASE => return false,
            OldCluster::Unknown if waited >= peers.local.addresses.patience() => return true,
            // Polls, because no event signals that a member has become reachable.
            OldCluster::Lives | OldCluster::Unknown => tokio::time::sleep(RETRY).await,
        }
    }
}

async fn ask(peers: &Peers, members: &Membership) -> OldCluster {
    let local = &peers.local;
    let known = members.nodes().map(|(_, member)| member.clone()).chain(local.addresses.others());
    let mut others: BTreeMap<_, _> = known.map(|member| (member.name.clone(), member)).collect();
    others.remove(&local.member.name);
    peers.probe_any().await;
    let probes = others.iter().map(|(name, member)| async move { Some((name, peers.find(member).await?)) });
    let states: BTreeMap<&String, ProbeReply> = join_all(probes).await.into_iter().flatten().collect();
    if states.values().any(|state| state.leads) {
        return OldCluster::Lives;
    }
    let answer = |voter: &NodeId| match members.get_node(voter).and_then(|member| states.get(&member.name)) {
        // A node whose log has lost its end stays out of elections, so it does not count toward a quorum.
        _ if *voter == local.id => {
            if peers.store.is_torn() {
                Answer::Silent
            } else {
                Answer::Belongs
            }
        }
        Some(state) if ClusterId::parse(&state.cluster) != local.cluster() => Answer::Blank,
        Some(state) if state.node == *voter && !state.abstains && !peers.disagrees(state) => Answer::Belongs,
        // A member with another node id may have become a voter in entries that this log lacks.
        _ => Answer::Silent,
    };
    let configs = members.get_joint_config().iter();
    let states = configs.map(|voters| old_cluster(&voters.iter().map(answer).collect::<Vec<_>>()));
    states.max().unwrap_or(OldCluster::Unknown)
}
