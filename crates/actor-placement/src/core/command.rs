//! Outputs of the state machine, which the shell carries out.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::sidecar::bounds::Excess;
use super::sidecar::host::{Entry, SidecarVersion};
use super::sidecar::protocol::Protocol;
use super::sidecar::stream::StreamId;
use super::table::Table;

/// A message to a sidecar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Stop moving actors: a table follows. Holds the round version.
    Lock(u64),
    /// The actor types of this table without any host; the table follows at once. For the sidecar this is an UPDATE
    /// that changes every type (docs/compatibility/placement.md#actor-types-that-stay-blocked).
    Types(Arc<Table>),
    /// Install this table. Shared, so that it is encoded once for all streams.
    Update(Arc<Table>),
    /// Use the installed table.
    Unlock(u64),
}

/// An [`Order`] without its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrderId {
    pub kind: OrderKind,
    /// Version of the round that the order belongs to.
    pub version: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderKind {
    Lock,
    Update,
    Unlock,
}

impl Order {
    pub fn id(&self) -> OrderId {
        OrderId { kind: self.kind(), version: self.version() }
    }

    pub fn kind(&self) -> OrderKind {
        match self {
            Self::Lock(_) => OrderKind::Lock,
            Self::Types(_) | Self::Update(_) => OrderKind::Update,
            Self::Unlock(_) => OrderKind::Unlock,
        }
    }

    /// The round version in the message.
    pub fn version(&self) -> u64 {
        match self {
            Self::Lock(v) | Self::Unlock(v) => *v,
            Self::Types(table) | Self::Update(table) => table.version,
        }
    }
}

/// Why placement ends a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// The sidecar did not acknowledge a phase within its limit.
    DisseminationTimeout {
        sidecar_version: SidecarVersion,
        limit: Duration,
        version: u64,
    },
    /// The same sidecar opened a newer stream.
    Superseded,
    /// A connected sidecar of another app has the same host name.
    NameTaken {
        name: Arc<str>,
        /// App id of that sidecar.
        by: Arc<str>,
    },
    Excess(Excess),
    /// The namespace has sidecars that know only the ring.
    OtherProtocol,
    /// A 1.16 sidecar was locked for almost 15 s: a later UNLOCK would be one too many.
    UnlockOverdue {
        /// Version of its LOCK.
        version: u64,
    },
}

/// A change of the replicated state of a namespace. The state machine waits only for `Table`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LedgerRecord {
    /// Changes of the table of this version. Once committed, it is answered by `Event::Committed`. A table may take
    /// several records, in any order.
    #[serde(rename = "Fixed")] // its name in existing logs
    Table {
        version: u64,
        /// Hosts that differ from the previous table; `None` removes the host.
        changes: Vec<(Arc<str>, Option<Entry>)>,
        #[serde(default, skip_serializing_if = "Protocol::is_ring")]
        protocol: Protocol,
    },
    /// Every connected host of the round installed the table of this version.
    Settled { version: u64 },
    /// The namespace has been empty for long, and so is its table of this version.
    Forgotten { version: u64 },
}

/// Duration of a finished round, for metrics and the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundSummary {
    pub version: u64,
    /// Streams that took part at the start of the round.
    pub streams: usize,
    /// From sending LOCK to the last acknowledgement.
    pub lock: Duration,
    /// From proposing the table to its commit.
    pub commit: Duration,
    /// From sending UPDATE to the last acknowledgement.
    pub update: Duration,
    /// From sending UNLOCK to the last acknowledgement.
    pub unlock: Duration,
    /// The host that took longest to acknowledge a phase, and how long it took.
    pub slowest: Option<(Arc<str>, Duration)>,
}

impl RoundSummary {
    pub fn total(&self) -> Duration {
        self.lock + self.commit + self.update + self.unlock
    }
}

/// To be carried out in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Send {
        streams: Vec<StreamId>,
        order: Order,
    },
    /// End these streams. The state machine has forgotten them already.
    End {
        streams: Vec<StreamId>,
        reason: EndReason,
    },
    Propose(LedgerRecord),
    Finished(RoundSummary),
}
