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
    /// Addresses of members, including this one. Does not determine majorities.
    pub members: Members,
    /// How members are found whose names DNS resolves to outdated addresses.
    pub discovery: Discovery,
    /// When the leader removes voters.
    pub shrinking: Shrinking,
    /// How long a node without a log waits before it bootstraps a cluster, because a leader may contact it.
    pub bootstrap_delay: Duration,
    /// Continue alone as a new cluster from this node's log, because its cluster permanently lost its majority. Without
    /// a log: found a cluster even if other members are silent. Has no effect if the cluster is found alive, and only
    /// at the first of several starts with it.
    pub force_new_cluster: bool,
    /// Entries after which a snapshot is made; 2,000 by default.
    pub snapshot_after: Option<u64>,
}

/// Ways to other members beside the names in their addresses.
#[derive(Clone, Debug, Default)]
pub struct Discovery {
    /// IP address of this node, which it tells the others.
    pub own_ip: Option<IpAddr>,
    /// `host:port` that leads to any one of the members, and does not change when they move.
    pub any_member: Option<String>,
}

/// When the leader removes voters. A member that lost its log replaces its former self in any case.
#[derive(Clone, Debug)]
pub enum Shrinking {
    /// Also when members stop, if the cluster then survives one more loss. For state that can be rebuilt, because it
    /// may then be on a single disk.
    WhenMembersStop,
    /// Only members that the leader's list lacks, when they stop or are silent.
    WhenUnlisted,
    /// Only members that the roster does not want, when they stop, or are unlisted and silent.
    WhenUnwanted(Arc<dyn Roster>),
}

/// Knows which members are wanted, also while their lists are outdated.
pub trait Roster: Debug + Send + Sync {
    /// Those of `names` that are not wanted any more; none if that is not known.
    fn unwanted(&self, names: Vec<String>) -> BoxFuture<'_, Vec<String>>;
}
