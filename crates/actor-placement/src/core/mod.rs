//! Decisions of placement, without I/O: events and the time go in, commands come out.
//!
//! [`Dissemination`] is the state machine of one namespace: its streams, its current table and the running round of
//! LOCK, UPDATE and UNLOCK. The modules beside `core` own sockets, Raft and the clock. Start reading at
//! [`Dissemination::step`].

mod absences;
mod adaptive;
mod admission_throttle;
mod authorize;
mod bounds;
mod changes;
mod command;
mod dissemination;
mod drain_116;
mod event;
mod failover;
mod holds;
mod host;
mod hosts;
mod invariants;
mod ledger;
mod load;
mod message;
mod moment;
mod negotiation;
mod pacing;
mod phase;
mod protocol;
mod records;
mod renewals;
mod replica_lease;
mod replica_streams;
mod round;
mod rounds;
mod settings;
mod stream;
mod streams;
mod table;
mod tables;
mod times;
mod unlocks;

pub use absences::SidecarName;
pub use authorize::{Claim, Refusal, authorize};
pub use bounds::{Bounds, Excess, LONGEST_NAME, MOST_TYPE_BYTES, MOST_TYPES};
pub use command::{Command, EndReason, LedgerRecord, Order, OrderId, OrderKind, RoundSummary};
pub use dissemination::{Counts, Dissemination};
pub use event::{Cut, Event};
pub use host::{Entry, Host, SidecarVersion};
pub use invariants::Violation;
pub use ledger::{Ledger, Settled};
pub use message::{Message, Operation};
pub use moment::Moment;
pub use phase::Phase;
pub use protocol::Protocol;
pub use renewals::{Grant, Outgoing, RENEWAL, Renewals};
pub use replica_lease::{GRACE, REPLICA_LEASE, ReplicaLease, STREAMS_GONE_AFTER};
pub use replica_streams::{ReplicaStreams, StreamState};
pub use round::SUSPENDED_AFTER;
pub use settings::{Limits, Settings};
pub use stream::StreamId;
pub use table::Table;
