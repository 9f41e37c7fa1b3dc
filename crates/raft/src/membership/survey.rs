//! Collects a report from every member on its role, its health and the data in its store, as a basis for repairs.

use futures::future::join_all;
use proto::raft::v1::{self as wire, ProbeReply};

use crate::core::{Lineage, Report, Role, StoreHealth};
use crate::node::Node;
use crate::transport::codec;
use crate::types::{ClusterId, Member};

impl Node {
    /// The health of this member.
    pub fn health(&self) -> StoreHealth {
        self.store().health()
    }

    /// Returns when this member last dropped an incomplete write that it may have acknowledged and that the other
    /// members may lack too. The value is a Unix time in seconds, or 0 if that never happened.
    pub fn possible_loss(&self) -> u64 {
        self.store().possible_loss()
    }

    /// Probes the configured members and those that have become known since the start, and returns their reports with
    /// this member's first.
    pub async fn survey(&self) -> Vec<Report> {
        let ask = |member: Member| async move { (member.name.clone(), self.peers().probe(&member).await) };
        let mut states = join_all(self.local().addresses.others().into_iter().map(ask)).await;
        states.insert(0, (self.member().name.clone(), Some(self.service().state())));
        let answers = || states.iter().filter_map(|(_, state)| state.as_ref());
        let has_replaced =
            |state, cluster| cluster_of(state) != Some(cluster) && Lineage::parse(&state.replaced).has(cluster);
        // Followers may still name a leader that has lost its quorum, so check what that leader itself says.
        let has_failed = |leader: &wire::Member| answers().any(|other| other.name == leader.name && !other.leads);
        let report = |(name, state): &(String, Option<ProbeReply>)| {
            let Some(state) = state else { return Report { name: name.clone(), ..Report::default() } };
            let health = StoreHealth::named(&state.health).unwrap_or_default();
            let (cluster, holdings) = (cluster_of(state), state.holdings.as_ref().map(codec::read_holdings));
            let is_outdated = health == StoreHealth::Replaced
                || cluster.is_some_and(|cluster| answers().any(|other| has_replaced(other, cluster)));
            Report {
                name: name.clone(),
                role: role(state, state.leader.as_ref().is_some_and(|leader| !has_failed(leader))),
                health,
                cluster,
                holdings,
                is_outdated,
                has_other_history: self.peers().disagrees(state),
            }
        };
        states.iter().map(report).collect()
    }
}

fn cluster_of(state: &ProbeReply) -> Option<ClusterId> {
    ClusterId::parse(state.holdings.as_ref().map_or(&state.cluster, |holdings| &holdings.cluster))
}

fn role(state: &ProbeReply, has_leader: bool) -> Role {
    match state {
        ProbeReply { leads: true, .. } => Role::Leads,
        ProbeReply { had_log: true, stops: true, .. } => Role::Closed,
        _ if has_leader && state.voters.contains_key(&state.node) => Role::Follows,
        _ => Role::Waits,
    }
}
