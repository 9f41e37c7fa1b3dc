//! Settings of a member.

use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::membership::addresses::Members;
use crate::types::Member;

/// Settings of a node.
#[derive(Clone, Debug)]
pub struct Options {
    /// Name and address of this node.
    pub me: Member,
    /// The configured member list: addresses by name, including this member's. It is used to find peers. Quorums are
    /// counted from the membership in the Raft log instead.
    pub members: Members,
    /// How to reach members whose DNS records are stale.
    pub discovery: Discovery,
    /// When the leader removes voters.
    pub shrinking: Shrinking,
    /// How long a node without a log waits before it bootstraps a cluster, because a leader may contact it.
    pub bootstrap_delay: Duration,
    /// Disaster recovery after a permanent loss of quorum: start a new single-member cluster from this node's log. A
    /// node without a log bootstraps a cluster even if other members do not answer.
    ///
    /// Ignored if the old cluster turns out to be alive. A node with a log also ignores it if its previous start had
    /// this option too.
    pub force_new_cluster: bool,
    /// Number of log entries after which a snapshot is due; 2,000 by default. A durable state may take one earlier,
    /// depending on the size of its log and its unsaved changes.
    pub snapshot_after: Option<u64>,
}

/// Ways to reach other members that do not depend on current DNS records for their names.
#[derive(Clone, Debug, Default)]
pub struct Discovery {
    /// IP address of this node, which it tells the others.
    pub own_ip: Option<IpAddr>,
    /// A stable `host:port` that routes to an arbitrary member, such as a Kubernetes Service.
    pub any_member: Option<String>,
}

/// The policy by which the leader removes voters. Under every policy, a member that lost its log replaces its old node
/// id when it rejoins, and a member with a corrupt store can ask to be removed.
#[derive(Clone, Debug)]
pub enum Shrinking {
    /// When a member stops, remove all stopping or unreachable voters, if the smaller cluster then tolerates one more
    /// failure. This can leave the state on a single disk, so use it only for state that can be rebuilt. An unreachable
    /// member that is missing from the leader's configured member list is eventually removed too.
    WhenMembersStop,
    /// Remove a member only if it is missing from the leader's configured member list, and stops or is unreachable.
    WhenUnlisted,
    /// Remove a member only if the [`Roster`] no longer wants it. The member must also be stopping or unreachable. An
    /// unreachable one that is still in the leader's configured member list is removed only when some member announces
    /// that it stops.
    WhenUnwanted(Arc<dyn Roster>),
}

/// An external source of the desired membership, such as a `StatefulSet`. It is current even while the configured
/// member lists of running replicas are outdated.
pub trait Roster: Debug + Send + Sync {
    /// Returns the subset of `names` that should no longer be members, or an empty list if that cannot be determined.
    fn unwanted(&self, names: Vec<String>) -> BoxFuture<'_, Vec<String>>;
}
