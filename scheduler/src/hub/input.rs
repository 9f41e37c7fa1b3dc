//! The messages to the hub, which is the task that owns a replica's job streams, and the handle through which other
//! tasks send them.

use std::sync::Arc;

use jiff::Timestamp;
use parking_lot::Mutex;
use proto::jobs::v1::to_follower::LeaderMessage;
use proto::jobs::v1::to_leader::FollowerMessage;
use proto::jobs::v1::{Hello, ToLeader};
use proto::scheduler::v1::WatchJobsRequest;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tonic::codegen::BoxStream;

use super::follower_queue::FollowerQueue;
use crate::core::{
    Destination, GivenUp, GivenUpTick, HostList, JobRecord, Outcome, SIDECARS_REPEAT, Spec, StreamId, Watch,
};
use crate::grpc::status::Refusal;
use crate::hub::outbox::Outbox;
use crate::storage::codec;
use crate::storage::replicated_state::ApplyResult;

/// Maximum bytes of encoded records in one log entry. It leaves room for the entry's header.
pub const MAX_WRITE: usize = raft::MAX_RECORD - 32;

/// The incoming half of a sidecar's job stream, which carries the results of deliveries.
pub type Results = BoxStream<WatchJobsRequest>;

/// A connection of this replica to the leader.
pub type Uplink = raft::Uplink<ToLeader>;

/// A request to replicate some records together in one log entry. Several writes may share an entry.
#[derive(Debug)]
pub struct Write {
    /// The encoded records, ready to be appended to an entry.
    pub records: Vec<u8>,
    /// Size in bytes of the stored jobs that applying the records rewrites. It counts towards the size of the entry.
    pub rewritten: usize,
    /// Number of the encoded records.
    pub count: usize,
    /// The namespace of the first record. Writes are queued fairly by namespace.
    pub namespace: Arc<str>,
    /// The jobs that the records store, which must be checked against the quotas.
    pub jobs: Vec<Arc<Spec>>,
    /// Whether the write may be delayed briefly to share an entry with others. That is so if its only record is a
    /// `Settle` that deletes a finished job.
    pub may_wait: bool,
    /// Receives the result of each record. `None` for records that the leader makes itself, such as delivery results.
    pub reply: Option<oneshot::Sender<Result<Vec<ApplyResult>, Refusal>>>,
}

pub enum Input {
    /// Asks which of these apps and actor types have no stream; see [`HubHandle::unserved`].
    Unserved {
        destinations: Vec<Destination>,
        reply: oneshot::Sender<Option<Vec<Destination>>>,
    },
    Write(Write),
    /// `dapr scheduler import` has stored something; see [`Event::Importing`](crate::core::Event::Importing).
    Importing,
    /// A sidecar has opened a stream.
    StreamOpened {
        watch: Arc<Watch>,
        outbox: Outbox,
        results: Results,
    },
    /// A sidecar has sent the result of a delivery.
    StreamResult {
        stream: StreamId,
        id: u64,
        outcome: Outcome,
    },
    /// A sidecar has ended its stream, or violated the protocol. Its results came before.
    StreamEnded {
        stream: StreamId,
    },
    /// Stops new deliveries, because this replica is about to stop. The sender is dropped once no delivery is in flight
    /// here, and the log contains all results.
    Drain(oneshot::Sender<()>),
    /// Removes this replica from the list for sidecars; see [`HubHandle::withdraw`]. The sender is dropped when that is
    /// done.
    Withdraw(oneshot::Sender<()>),
    /// Closes all streams. The sender is dropped once the leader knows that they are closed.
    EndStreams(oneshot::Sender<()>),
    /// A follower has opened a connection to this replica.
    FollowerConnecting {
        to_leader: BoxStream<ToLeader>,
        queue: FollowerQueue,
    },
    /// A follower has sent its first message.
    FollowerConnected {
        connection: u64,
        hello: Hello,
        queue: FollowerQueue,
    },
    FollowerMessage {
        connection: u64,
        replica: u64,
        message: FollowerMessage,
    },
    FollowerDisconnected {
        connection: u64,
        replica: u64,
    },
    /// This replica has connected to the leader.
    LeaderConnected(Uplink),
    LeaderMessage {
        connection: u64,
        message: Box<LeaderMessage>,
    },
    LeaderDisconnected {
        connection: u64,
    },
}

impl Write {
    pub fn new(records: &[JobRecord]) -> Self {
        Self {
            records: records.iter().map(codec::write_record).collect::<Vec<_>>().concat(),
            rewritten: 0,
            count: records.len(),
            namespace: records.first().map(JobRecord::namespace).unwrap_or_default().into(),
            jobs: records.iter().filter_map(JobRecord::spec).cloned().collect(),
            may_wait: matches!(records, [JobRecord::Settle { progress: None, .. }]),
            reply: None,
        }
    }
}

/// Sends messages to the hub. All clones talk to the same hub.
#[derive(Clone, Debug)]
pub struct HubHandle {
    pub(super) inbox: mpsc::Sender<Input>,
    pub(super) hosts: watch::Receiver<HostList>,
    /// When the list of replicas last changed, not counting the first list.
    pub(super) relisted: Arc<Mutex<Option<Instant>>>,
    pub(super) given_up: Arc<Mutex<GivenUp>>,
}

impl HubHandle {
    /// Sends a message. It is dropped if the hub has stopped.
    pub async fn send(&self, input: Input) {
        // Reserving a slot first keeps the message out of the state of the waiting future.
        if let Ok(place) = self.inbox.reserve().await {
            place.send(input);
        }
    }

    /// Replicates records in one log entry. Returns the result of each once it is applied here.
    pub async fn write(&self, records: &[JobRecord]) -> Result<Vec<ApplyResult>, Refusal> {
        let write = Write::new(records);
        if write.records.len() > MAX_WRITE {
            return Err(Refusal::LongEntry { size: write.records.len(), max: MAX_WRITE });
        }
        let (reply, written) = oneshot::channel();
        self.send(Input::Write(Write { reply: Some(reply), ..write })).await;
        written.await.unwrap_or(Err(Refusal::Closing))
    }

    /// The list of replicas; empty until they are known.
    pub fn hosts(&self) -> watch::Receiver<HostList> {
        self.hosts.clone()
    }

    /// Lists the jobs whose retries were exhausted while this replica was the leader; see [`GivenUp::list`]. They are
    /// remembered after the leadership ends.
    pub fn given_up(&self, prefixes: &[String], now: Timestamp) -> Vec<GivenUpTick> {
        self.given_up.lock().list(prefixes, now)
    }

    /// Whether the list of replicas has changed so recently that sidecars may be retrying the calls that they cancelled
    /// to reconnect.
    pub fn sidecars_reconnect(&self) -> bool {
        self.relisted.lock().is_some_and(|at| at.elapsed() < SIDECARS_REPEAT)
    }

    /// Filters `destinations` down to the apps and actor types that have no stream on any replica. Returns `None`
    /// unless this replica leads and knows all streams.
    pub async fn unserved(&self, destinations: Vec<Destination>) -> Option<Vec<Destination>> {
        let (reply, unserved) = oneshot::channel();
        self.send(Input::Unserved { destinations, reply }).await;
        unserved.await.ok().flatten()
    }

    /// Stops new deliveries on this replica. Returns when none is in flight, and the log contains all results.
    pub async fn drain(&self) {
        self.until_done(Input::Drain).await;
    }

    /// Takes this replica out of the list for sidecars, and returns when they have closed their streams here. The last
    /// replica stays in the list, and returns at once.
    pub async fn withdraw(&self) {
        self.until_done(Input::Withdraw).await;
    }

    /// Closes all streams, and returns once the leader knows that. The leader then need not wait for a timeout before
    /// it repeats their deliveries.
    pub async fn end_streams(&self) {
        self.until_done(Input::EndStreams).await;
    }

    async fn until_done(&self, input: fn(oneshot::Sender<()>) -> Input) {
        let (done, wait) = oneshot::channel();
        self.send(input(done)).await;
        // The hub drops the sender when it is done, or when it stops.
        drop(wait.await);
    }
}
