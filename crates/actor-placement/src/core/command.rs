//! Outputs of a namespace's state machine: orders for sidecars, streams to end, and records for Raft. The hub, which
//! does the I/O, carries them out.
//!
//! A *round* sends a new table of actor hosts to all sidecars of the namespace, by the orders LOCK, UPDATE and UNLOCK.
//! Version numbers such as 1.16 are those of the sidecar, daprd.

use std::collections::BTreeSet;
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
    /// Announces that a new table follows. Contains the version of the round.
    Lock(u64),
    /// An UPDATE that lists the actor types of this table without any hosts. The full table follows at once. A 1.18
    /// sidecar then sees every type as changed, so the next UNLOCK also releases types that an earlier stream left
    /// blocked (docs/compatibility/placement.md#actor-types-that-stay-blocked).
    Types(Arc<Table>),
    /// An UPDATE with the table that the sidecar already has, and with actor `types` that have no hosts yet. A 1.18
    /// sidecar then queues the calls of these types until the UNLOCK
    /// (docs/compatibility/placement.md#a-hosts-first-calls).
    NewTypes {
        /// Version of the round.
        version: u64,
        table: Arc<Table>,
        types: BTreeSet<Arc<str>>,
    },
    /// Install this table. Shared, so that it is encoded once for all streams.
    Update(Arc<Table>),
    /// Lets the sidecar use the installed table. Contains the version of the round.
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
            Self::Types(_) | Self::NewTypes { .. } | Self::Update(_) => OrderKind::Update,
            Self::Unlock(_) => OrderKind::Unlock,
        }
    }

    /// The round version in the message.
    pub fn version(&self) -> u64 {
        match self {
            Self::Lock(version) | Self::NewTypes { version, .. } | Self::Unlock(version) => *version,
            Self::Types(table) | Self::Update(table) => table.version,
        }
    }
}

/// Why placement ends a stream. `Excess` means a size limit, such as on the number of streams or the bytes of the
/// table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// The sidecar did not acknowledge an order within the timeout `limit`.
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
    /// The sidecar uses the scheduler's protocol (rendezvous hashing), but its namespace must use the hash ring,
    /// because some of its sidecars know only the ring.
    OtherProtocol,
    /// A 1.16 sidecar has been locked for almost 15 s, and there is no table that it may use yet. It unlocks itself
    /// after 15 s, and an UNLOCK that arrived after that would leave it blocked.
    UnlockOverdue {
        /// Version of the round whose UNLOCK is overdue.
        version: u64,
    },
}

/// A Raft record that changes the replicated state of a namespace, its *ledger*. The state machine waits for the commit
/// only of `Table` records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LedgerRecord {
    /// The changes that lead to the table of this version. The caller must report the commit with `Event::Committed`. A
    /// large change is split into several records, which may be committed in any order.
    #[serde(rename = "Fixed")] // its name in existing logs
    Table {
        version: u64,
        /// Hosts that differ from the previous table; `None` removes the host.
        changes: Vec<(Arc<str>, Option<Entry>)>,
        #[serde(default, skip_serializing_if = "Protocol::is_ring")]
        protocol: Protocol,
        /// Whether a host is still draining its actor calls, and rounds go on without waiting for it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        has_long_drain: bool,
    },
    /// Every connected host of the round installed the table of this version, and none is still draining.
    Settled { version: u64 },
    /// Deletes the ledger, because the namespace has had no streams and no hosts for `Settings::forget`. `version` is
    /// that of its last, empty table.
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

/// An action that the state machine asks of its caller. Commands must be carried out in the order returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Send {
        streams: Vec<StreamId>,
        order: Order,
    },
    /// End these streams. The state machine has already removed them.
    End {
        streams: Vec<StreamId>,
        reason: EndReason,
    },
    Propose(LedgerRecord),
    Finished(RoundSummary),
    /// Report that this host has missed the timeout of a phase, and keeps its actors while it finishes its calls.
    LongDrain {
        host: Arc<str>,
        app_id: Arc<str>,
    },
    /// Report that this host loses its actors, because it has drained for longer than the limit.
    DrainOverdue {
        host: Arc<str>,
        app_id: Arc<str>,
    },
}
