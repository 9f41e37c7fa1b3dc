//! Messages to the hub, and the handle that sends them.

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
    Audience, GivenUp, GivenUpTick, HostList, JobRecord, Outcome, SIDECARS_REPEAT, Spec, StreamId, Watch,
};
use crate::grpc::status::Refusal;
use crate::hub::outbox::Outbox;
use crate::storage::codec;
use crate::storage::replicated_state::ApplyResult;

/// Size limit of the records in a log entry, which also has a header.
pub const MAX_WRITE: usize = raft::MAX_RECORD - 32;

/// Requests of a sidecar on its stream.
pub type Results = BoxStream<WatchJobsRequest>;

/// A connection of this replica to the leader.
pub type Uplink = raft::Uplink<ToLeader>;

/// Records for one log entry.
#[derive(Debug)]
pub struct Write {
    /// Encoded as a part of an entry.
    pub records: Vec<u8>,
    /// Bytes of stored jobs that the records write again.
    pub rewritten: usize,
    /// Number of the encoded records.
    pub count: usize,
    /// Namespace of the first record. Namespaces take turns.
    pub namespace: Arc<str>,
    /// Jobs that need room.
    pub jobs: Vec<Arc<Spec>>,
    /// Only ends a job, so it may wait a moment for other records.
    pub may_wait: bool,
    /// Gets the results; `None` for records of the leader itself.
    pub reply: Option<oneshot::Sender<Result<Vec<ApplyResult>, Refusal>>>,
}

pub enum Input {
    /// See [`HubHandle::unserved`].
    Unserved {
        audiences: Vec<Audience>,
        reply: oneshot::Sender<Option<Vec<Audience>>>,
    },
    Write(Write),
    /// See [`Event::Importing`](crate::core::Event::Importing).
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
    /// This replica is about to stop. The sender is dropped once no delivery is under way here, and the log contains
    /// all results.
    Drain(oneshot::Sender<()>),
    /// See [`HubHandle::withdraw`]. The sender is dropped when that is done.
    Withdraw(oneshot::Sender<()>),
    /// Closes all streams. The sender is dropped once the leader knows it.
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

/// Sends messages to the hub. Clones share it.
#[derive(Clone, Debug)]
pub struct HubHandle {
    pub(super) inbox: mpsc::Sender<Input>,
    pub(super) hosts: watch::Receiver<HostList>,
    /// When a list last replaced another one.
    pub(super) relisted: Arc<Mutex<Option<Instant>>>,
    pub(super) given_up: Arc<Mutex<GivenUp>>,
}

impl HubHandle {
    /// Sends a message. It is dropped if the hub has stopped.
    pub async fn send(&self, input: Input) {
        // A reserved place keeps the message out of the waiting future.
        if let Ok(place) = self.inbox.reserve().await {
            place.send(input);
        }
    }

    /// Replicates records in one log entry. Returns the result of each once it is applied here.
    pub async fn write(&self, records: &[JobRecord]) -> Result<Vec<ApplyResult>, Refusal> {
        let write = Write::new(records);
        if write.records.len() > MAX_WRITE {
            return Err(Refusal::LongEntry { size: write.records.len(), most: MAX_WRITE });
        }
        let (reply, written) = oneshot::channel();
        self.send(Input::Write(Write { reply: Some(reply), ..write })).await;
        written.await.unwrap_or(Err(Refusal::Closing))
    }

    /// The list of replicas; empty until they are known.
    pub fn hosts(&self) -> watch::Receiver<HostList> {
        self.hosts.clone()
    }

    /// See [`GivenUp::list`]. Only the leader gives jobs up, but it remembers them after its leadership.
    pub fn given_up(&self, prefixes: &[String], now: Timestamp) -> Vec<GivenUpTick> {
        self.given_up.lock().list(prefixes, now)
    }

    /// Whether sidecars may be repeating calls that they cancelled for a new list.
    pub fn sidecars_reconnect(&self) -> bool {
        self.relisted.lock().is_some_and(|at| at.elapsed() < SIDECARS_REPEAT)
    }

    /// Keeps the audiences without any stream. Returns `None` unless this replica leads, and knows all streams.
    pub async fn unserved(&self, audiences: Vec<Audience>) -> Option<Vec<Audience>> {
        let (reply, unserved) = oneshot::channel();
        self.send(Input::Unserved { audiences, reply }).await;
        unserved.await.ok().flatten()
    }

    /// Stops new deliveries on this replica, and returns when none is under way.
    pub async fn drain(&self) {
        self.until_done(Input::Drain).await;
    }

    /// Takes this replica out of the list for sidecars, and returns when they have closed their streams here. The last
    /// replica stays in the list, and returns at once.
    pub async fn withdraw(&self) {
        self.until_done(Input::Withdraw).await;
    }

    /// Closes all streams, and returns once the leader knows it. So the next leader does not wait for their end.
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
