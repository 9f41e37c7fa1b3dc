//! openraft's types in this crate, and what identifies members and clusters.

use std::fmt;

use bytes::Bytes;
use openraft::type_config::alias;

use crate::async_runtime::Runtime;
use crate::async_runtime::random::random_id;

/// Node id, drawn at random when a member's log is created and stored with the log. A member that lost its log gets
/// another id, and is a new member to Raft.
pub type NodeId = u64;
/// An error of the log store, which stops the node.
pub type StorageError = std::io::Error;
/// State that openraft publishes.
pub type Metrics = openraft::RaftMetrics<Types>;
/// Leader and index of an entry.
pub type LogId = alias::LogIdOf<Types>;
/// Term and node of a leader or candidate.
pub type Vote = alias::VoteOf<Types>;
/// An entry of the log.
pub type Entry = alias::EntryOf<Types>;
/// Voters and other members.
pub type Membership = alias::MembershipOf<Types>;
/// Members, and the entry that set them.
pub type StoredMembership = alias::StoredMembershipOf<Types>;

/// Work on the log that can be slow. Its duration includes fsync.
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
    /// `host:port` that the member gave when it joined.
    pub address: String,
}

/// A member and its node id.
#[derive(Clone, Debug)]
pub struct Contact {
    /// 0 if only the address is known.
    pub node: NodeId,
    pub member: Member,
}

/// A log entry of the service. Its content is opaque to this crate.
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
        AsyncRuntime = Runtime,
);

/// Random id of a cluster, drawn when it is bootstrapped. It tells logs of different clusters apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterId([u8; 16]);

impl ClusterId {
    /// Stands for a cluster whose id no readable file has. None gives way to that: it could be a later one.
    pub const UNKNOWN: Self = Self([0; 16]);

    /// Draws the id of a new cluster.
    pub fn mint() -> Self {
        Self((u128::from(random_id()) << 64 | u128::from(random_id())).to_be_bytes())
    }

    /// The id as it is sent and stored.
    pub fn bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }

    /// Returns `None` for invalid bytes, and for the empty id of a member without a cluster.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}
