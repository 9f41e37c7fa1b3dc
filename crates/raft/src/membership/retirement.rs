//! Retires a member whose store is damaged, by asking the leader to remove it from the cluster.
//!
//! The member may discard its store only after that removal is committed. Otherwise a quorum could depend on entries or
//! votes that the member has forgotten.

use std::time::Duration;

use futures::future::join_all;
use proto::raft::v1::{self as wire, request};

use crate::node::Node;
use crate::types::Contact;

/// Timeout of the request to the leader. The removal needs two commits.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a member must keep its store for now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotRetired {
    /// No other member leads.
    #[error("no other replica leads")]
    NoLeader,
    /// The leader did not remove the member.
    #[error("the leader {leader} has not removed this replica: {reason}")]
    Refused {
        /// Name of the leader.
        leader: String,
        /// Why the leader refused, or why the request failed.
        reason: String,
    },
}

impl Node {
    /// Asks the leader to remove this member. After `Ok`, the store may be discarded. Once the request has been sent,
    /// this process never asks to join again, even if the request fails.
    pub async fn retire(&self) -> Result<(), NotRetired> {
        let leader = self.find_leader().await.ok_or(NotRetired::NoLeader)?;
        self.liveness().retire();
        let retired = self.peers().ask(&leader, request::Body::Retire(wire::RetireRequest {}), RETIRE_TIMEOUT).await;
        retired.map_err(|error| NotRetired::Refused { leader: leader.member.name, reason: error.message().to_owned() })
    }

    /// Whether another member says that it leads.
    pub async fn another_leads(&self) -> bool {
        self.find_leader().await.is_some()
    }

    /// Whether this node knows no other member, neither from its configured list nor from its log.
    pub fn is_alone(&self) -> bool {
        self.local().addresses.others().is_empty() && self.members().len() <= 1
    }

    async fn find_leader(&self) -> Option<Contact> {
        let ask = |member| async move {
            let state = self.peers().probe(&member).await.filter(|state| state.leads)?;
            Some(Contact { node: state.node, member })
        };
        join_all(self.local().addresses.others().into_iter().map(ask)).await.into_iter().flatten().next()
    }
}
