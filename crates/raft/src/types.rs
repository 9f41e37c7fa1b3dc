//! Aliases for openraft's generic types, and the types that identify members and clusters.

use std::fmt;

use bytes::Bytes;
use openraft::type_config::alias;
use openraft::vote::RaftTerm;

use crate::async_runtime::Runtime;
use crate::async_runtime::random::random_id;

/// Node id, drawn at random when a member's log is created and stored with the log. A member that lost its log gets
/// another id, and is a new member to Raft.
pub type NodeId = u64;
/// An error of the log store, which stops the node.
pub type StorageError = std::io::Error;
/// The state that openraft publishes about a node, such as its role, term, log positions and membership.
pub type Metrics = openraft::RaftMetrics<Types>;
/// Identifies a log entry by its index, and the term and node id of the leader that created it.
pub type LogId = alias::LogIdOf<Types>;
/// Term and node of a leader or candidate.
pub type Vote = alias::VoteOf<Types>;
/// An entry of the log.
pub type Entry = alias::EntryOf<Types>;
/// A cluster configuration: its voters and learners.
pub type Membership = alias::MembershipOf<Types>;
/// A cluster configuration, with the id of the log entry that introduced it.
pub type StoredMembership = alias::StoredMembershipOf<Types>;

/// A Raft term. Each election raises it by a random step, so that no log id is issued twice.
///
/// A member whose volume was restored has forgotten the terms in which it led. With steps of 1 it would soon lead in
/// one of them again, and write different entries under the same ids. No member could then tell the two logs apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term(pub u64);

impl Term {
    /// The largest step. A new term equals a forgotten one with a chance of 1 in 16 million. Even after half a billion
    /// elections the term is below 2^53, so JSON readers keep it exact.
    const MAX_STEP: u64 = 1 << 24;
}

impl RaftTerm for Term {
    fn next(&self) -> Self {
        Self(self.0.saturating_add(1 + random_id() % Self::MAX_STEP))
    }

    fn as_u64(&self) -> Option<u64> {
        Some(self.0)
    }
}

impl From<u64> for Term {
    fn from(term: u64) -> Self {
        Self(term)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A storage operation whose duration, including fsync, is reported to [`Store::when_done`](crate::Store::when_done).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Appending entries to the log.
    Append,
    /// Creating a snapshot, or installing a received one.
    Snapshot,
}

/// Name and address of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct Member {
    /// `--id` of the member. Does not change when it loses its log.
    pub name: String,
    /// `host:port` of the member's Raft port, as the member announces it.
    pub address: String,
}

/// A member and its node id.
#[derive(Clone, Debug)]
pub struct Contact {
    /// The node id, or 0 if only the address is known.
    pub node: NodeId,
    pub member: Member,
}

/// The payload of a log entry that the service has proposed. It is opaque to this crate.
#[derive(Clone, PartialEq, Eq)]
pub struct Record(pub Bytes);

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Record({} bytes)", self.0.len())
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

openraft::declare_raft_types!(
    /// Types of openraft in this crate.
    pub Types:
        D = Record,
        R = (),
        NodeId = NodeId,
        Node = Member,
        Term = Term,
        AsyncRuntime = Runtime,
);

/// Random id of a cluster, drawn when it is bootstrapped. It tells logs of different clusters apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterId([u8; 16]);

impl ClusterId {
    /// Placeholder in the list of replaced clusters, for a cluster whose id no readable file has. No cluster treats
    /// itself as replaced because of this placeholder, since it might be a newer cluster than the one that was meant.
    pub const UNKNOWN: Self = Self([0; 16]);

    /// Draws the id of a new cluster.
    pub fn mint() -> Self {
        Self((u128::from(random_id()) << 64 | u128::from(random_id())).to_be_bytes())
    }

    /// The id as it is sent and stored.
    pub fn bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }

    /// Parses a 16-byte id. Returns `None` for any other length, including the empty id of a member without a cluster.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}
