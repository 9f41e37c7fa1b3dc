//! Decisions of placement, without I/O: events and the time go in, commands come out.
//!
//! [`Dissemination`] is the state machine of one namespace. It has the streams of the sidecars, the current table of
//! actor hosts, and the running *round*, which sends a new table by the orders LOCK, UPDATE and UNLOCK. The modules
//! beside `core` own sockets, Raft and the clock. Start reading at [`Dissemination::step`].

mod command;
mod dissemination;
mod event;
mod failover;
mod invariants;
mod moment;
mod round;
mod settings;
mod sidecar;
mod table;
mod times;

pub use command::{Command, EndReason, LedgerRecord, Order, OrderId, OrderKind, RoundSummary};
pub use dissemination::{Counts, Dissemination};
pub use event::{Cut, Event};
pub use failover::renewals::{Grant, Outgoing, RENEWAL, Renewals};
pub use failover::replica_lease::{GRACE, REPLICA_LEASE, ReplicaLease, STREAMS_GONE_AFTER};
pub use failover::replica_streams::{ReplicaStreams, StreamState};
pub use invariants::Violation;
pub use moment::Moment;
pub use round::SUSPENDED_AFTER;
pub use round::phase::Phase;
pub use settings::{DEFAULT_LEASE, Limits, Settings};
pub use sidecar::absences::SidecarName;
pub use sidecar::authorize::{Claim, Refusal, authorize};
pub use sidecar::bounds::{Bounds, Excess, LONGEST_NAME, MAX_TYPE_BYTES, MAX_TYPES};
pub use sidecar::host::{Entry, Host, SidecarVersion};
pub use sidecar::message::{Message, Operation};
pub use sidecar::protocol::Protocol;
pub use sidecar::stream::StreamId;
pub use table::Table;
pub use table::ledger::{Ledger, Settled};
