//! Inputs and outputs of the dispatcher.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::job::{Job, Trigger};
use super::jobs::{Change, Record};
use super::plan::Outcome;
use super::schedule::ScheduleError;
use super::streams::{StreamId, Watch};

/// An input of the dispatcher.
#[derive(Clone, Debug)]
pub enum Event {
    /// The next stored jobs. A new leader gets them in portions, because there may be a million.
    Stored { jobs: Vec<Arc<Job>>, is_last: bool },
    /// An entry of the log was applied.
    Changed(Vec<Change>),
    /// A stream is open: it is new, or its replica reports it to a new leader.
    Opened {
        stream: StreamId,
        watch: Arc<Watch>,
        /// The sidecar does not read, or the replica is about to stop: no deliveries before [`Event::Reading`].
        is_paused: bool,
        /// Unfinished deliveries, each with the job as it was then; none on a new stream.
        under_way: Vec<Arc<Job>>,
    },
    /// The sidecar reported the result of a delivery.
    Answered { trigger: Trigger, outcome: Outcome },
    /// The sidecar does not read the stream.
    Stalled {
        stream: StreamId,
        /// Deliveries that were not written to it and never will be.
        unwritten: Vec<Trigger>,
    },
    /// The sidecar reads the stream again.
    Reading { stream: StreamId },
    /// The stream is closed, so its unfinished deliveries get no results.
    Closed { stream: StreamId },
    /// A replica has connected to the leader and will report these streams. All others that it had are closed.
    ReplicaConnected { replica: u64, streams: BTreeSet<StreamId> },
    /// The connection of a replica is lost. Its streams may still be open.
    ReplicaLost { replica: u64 },
    /// Too many deliveries wait on the connection of a replica: it gets no more for now.
    ReplicaCongested { replica: u64 },
    /// The connection of a replica has room again.
    CongestionEnded { replica: u64 },
    /// All replicas have reported their streams.
    AllStreamsReported,
    /// Time passed, so jobs may be due.
    Tick,
}

/// An output of the dispatcher, to be carried out in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Send a job to a sidecar.
    Deliver {
        stream: StreamId,
        /// The result of the sidecar is for its [`Job::trigger`].
        job: Arc<Job>,
    },
    /// Replicate a record. Repeat it until it is applied or the leadership ends: the job rests until then.
    Propose(Record),
    /// The job is not delivered any more, because its schedule cannot be parsed. Each leader reports it once.
    Parked { job: Arc<Job>, error: ScheduleError },
}
