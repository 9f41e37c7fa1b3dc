//! A replicated log for services that must not act on outdated state.
//!
//! openraft implements the consensus. This crate adds what openraft leaves open: membership, leader leases, storage and
//! transport. A *record* is the payload of a log entry, and is opaque to this crate. The service interprets records in
//! its state machine, which is an [`Application`] if it lives in memory, or a [`Durable`] state if it lives on disk.
//!
//! | directory | owns |
//! |---|---|
//! | `node` | a running member: [`Node`], its start and its stop, and its background [`Tasks`] |
//! | `election` | Pre-Vote, campaigns, lease-based [`Leadership`], and its transfer |
//! | `membership` | bootstrap, joins and removals; identity and addresses of members |
//! | [`log`] | entries and the vote on the disk: [`Store`], and its [`Faults`] |
//! | `state_machine` | the service's state: [`Machine`] |
//! | `snapshot` | compaction of the log, and snapshots that arrive from the leader |
//! | `transport` | the Raft port, with mTLS by [`Credentials`]; [`UplinkTask`] for messages of the service |
//! | [`core`] | the decision logic of the other modules, without I/O |
//! | `async_runtime` | openraft's tokio runtime, with seeded randomness and suspendable tasks for simulations |
//!
//! # Example
//!
//! A single member that counts its records, with its log in memory:
//!
//! ```
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use raft::{Application, Channels, Discovery, Leadership, Member, Node, Options, Shrinking, Store};
//! use runtime::{BoxError, TaskSet};
//!
//! #[derive(Clone, Default)]
//! struct Count(u64);
//!
//! impl Application for Count {
//!     fn apply(&mut self, _record: &[u8]) -> Result<(), BoxError> {
//!         self.0 += 1;
//!         Ok(())
//!     }
//!     fn save(&self) -> Vec<u8> {
//!         self.0.to_be_bytes().into()
//!     }
//!     fn restore(saved: &[u8]) -> Result<Self, BoxError> {
//!         Ok(Self(u64::from_be_bytes(saved.try_into()?)))
//!     }
//! }
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), BoxError> {
//! let me = Member { name: "first".into(), address: "127.0.0.1:0".into() };
//! let options = Options {
//!     members: [(me.name.clone(), me.address.clone())].into(),
//!     me,
//!     discovery: Discovery::default(),
//!     shrinking: Shrinking::WhenUnlisted,
//!     bootstrap_delay: Duration::ZERO,
//!     force_new_cluster: false,
//!     snapshot_after: None,
//! };
//! let transport = Channels::new(identity::Security::Plaintext, "spiffe://localhost/ns/default/counter".parse()?);
//! let (node, machine, raft_tasks) = Node::start::<Count>(options, Store::open(None)?, Arc::new(transport)).await?;
//! // With further members, also `serve` the `node.service()`.
//! let mut tasks = TaskSet::new();
//! raft_tasks.spawn(&mut tasks, "counter");
//!
//! node.leadership().wait_for(|now| matches!(now, Leadership::Leading { .. })).await?;
//! node.propose("a record".into()).await?;
//! assert_eq!(machine.with(|count| count.0), 1);
//! # Ok(())
//! # }
//! ```

pub mod args;
mod async_runtime;
pub mod core;
mod election;
pub mod log;
mod membership;
mod node;
mod snapshot;
mod state_machine;
mod transport;
mod types;

use std::time::Duration;

pub use self::core::{Fault, LogLimits, StoreHealth};
pub use async_runtime::random::seed_thread;
pub use async_runtime::suspension::Suspension;
pub use election::campaign::CampaignTask;
pub use log::faults::Faults;
pub use log::store::{Identity, OpenError, Origin, Remains, Salvaged, Settling, Store};
pub use membership::addresses::Members;
pub use membership::retirement::NotRetired;
pub use node::options::{Discovery, Options, Roster, Shrinking};
pub use node::start_error::StartError;
pub use node::status::{Leadership, Status};
pub use node::tasks::{NamedTask, Tasks};
pub use node::{Node, NotReplicated};
pub use snapshot::data::{Arriving, SnapshotData};
pub use state_machine::durable::{Durable, Incoming, Parts, Task};
pub use state_machine::{Application, Machine, StateMachine};
pub use transport::credentials::Credentials;
pub use transport::server::{bind, serve};
pub use transport::service::PeerService;
pub use transport::uplink::{Follower, Uplink, UplinkTask};
pub use transport::{Channels, Transport, peer_address};
pub use types::{ClusterId, Entry, LogId, Member, NodeId, Record, StorageError, Term, Types, Vote, Work};

/// Length of the leader's lease: how long it may act after *sending* a message that a majority has acknowledged. It is
/// shorter than [`VOTER_LEASE`], so it expires before another leader can be elected.
pub const LEADER_LEASE: Duration = Duration::from_millis(1200);
/// How long a voter refuses to vote for another member after receiving a message from the leader. openraft also uses
/// this value as its maximum election timeout.
pub const VOTER_LEASE: Duration = Duration::from_millis(1800);
/// Lower bound of the random election timeout, whose upper bound is `VOTER_LEASE`. A follower starts an election when
/// `VOTER_LEASE` and then this timeout have passed. A candidate retries after the timeout alone. Both happen only if
/// Pre-Vote finds that the member could win. With a `CampaignTask`, a follower does not wait for this timeout.
const MIN_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval of the leader's heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(250);
/// How long a member must be unreachable to count as permanently gone, if the configured member list does not name it.
/// If it returns later, it is added again.
const GONE_AFTER: Duration = Duration::from_secs(10);
/// Maximum size of a record, in bytes. A larger one might not arrive within the timeout of an append, and would delay
/// the records behind it.
pub const MAX_RECORD: usize = 4 << 20;
/// Maximum size of a gRPC message between members, in bytes. It leaves room for an append with the largest record.
const MAX_MESSAGE: usize = 8 << 20;
/// Maximum size of a received snapshot of an in-memory state, in bytes.
const MAX_SNAPSHOT: usize = 1 << 30;
