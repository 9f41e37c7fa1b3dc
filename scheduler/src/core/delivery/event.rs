//! Inputs and outputs of the dispatcher, the leader's state machine that decides which job is delivered when.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::streams::{StreamId, Watch};
use crate::core::model::job::{Job, Trigger};
use crate::core::model::plan::Outcome;
use crate::core::state::job_view::{JobView, Portion, Read};
use crate::core::state::jobs::{Change, JobRecord};
use schedule::ScheduleError;

/// An input of the dispatcher.
#[derive(Clone, Debug)]
pub enum Event {
    /// The result of a [`Command::Read`]. Every log change that the read has seen must be passed to the dispatcher
    /// before this event.
    Read(Portion),
    /// `dapr scheduler import` has stored something, and may store more.
    Importing,
    /// An entry of the log was applied.
    Changed(Vec<Change>),
    /// A stream is open: it is new, or its replica reports it to a new leader.
    Opened {
        stream: StreamId,
        watch: Arc<Watch>,
        /// If set, the stream gets no deliveries before [`Event::Reading`], because its sidecar does not read or its
        /// replica is about to stop.
        is_paused: bool,
        /// The deliveries in flight on the stream, each with the job as it was when delivered. Empty for a new stream.
        in_flight: Vec<Arc<Job>>,
        /// The deliveries in `in_flight` whose jobs have changed since; see [`Event::compared_with`].
        outdated: BTreeSet<Trigger>,
    },
    /// The sidecar reported the result of a delivery.
    Answered { trigger: Trigger, outcome: Outcome },
    /// The stream gets no more deliveries for now, usually because its sidecar has stopped reading or its replica is
    /// about to stop.
    Stalled {
        stream: StreamId,
        /// Deliveries that will get no result: they were taken back before they were sent, or the replica has stopped
        /// waiting for them.
        unwritten: Vec<Trigger>,
    },
    /// The stream may get deliveries again after `Stalled`, or after it was opened as paused.
    Reading { stream: StreamId },
    /// The stream is closed, so its unfinished deliveries get no results.
    Closed { stream: StreamId },
    /// A replica has connected to the leader, and will report these streams. Any other stream that it had before is
    /// closed.
    ReplicaConnected { replica: u64, streams: BTreeSet<StreamId> },
    /// The connection of a replica is lost. Its streams may still be open.
    ReplicaLost { replica: u64 },
    /// Too many deliveries are queued on the leader's connection to a replica, so that replica gets no more for now.
    ReplicaCongested { replica: u64 },
    /// The connection of a replica has room again.
    CongestionEnded { replica: u64 },
    /// All replicas have reported their streams.
    AllStreamsReported,
    /// Time passed, so jobs may be due.
    Tick,
}

impl Event {
    /// Builds an `Opened` event in which no delivery is marked as outdated. Use `compared_with` to find the outdated
    /// ones.
    pub fn opened(stream: StreamId, watch: Arc<Watch>, is_paused: bool, in_flight: Vec<Arc<Job>>) -> Self {
        Self::Opened { stream, watch, is_paused, in_flight, outdated: BTreeSet::new() }
    }

    /// Checks the deliveries of an `Opened` event against the stored jobs. Each current one gets the leader's copy of
    /// its job, and the others are marked as outdated. Other events are returned unchanged.
    #[must_use]
    pub fn compared_with(mut self, jobs: &JobView) -> Self {
        if let Self::Opened { in_flight, outdated, .. } = &mut self {
            for job in in_flight {
                match jobs.get(&job.spec.key).filter(|stored| stored.trigger() == job.trigger()) {
                    Some(stored) => *job = stored.stub(),
                    None => outdated.extend([job.trigger()]),
                }
            }
        }
        self
    }
}

/// An output of the dispatcher, to be carried out in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Send a job to a sidecar.
    Deliver {
        stream: StreamId,
        /// The job, possibly as a [stub](Job::stub) without its content. The sidecar's result refers to its
        /// [`Job::trigger`].
        job: Arc<Job>,
    },
    /// Read the next jobs of an app or actor type from disk, and answer with [`Event::Read`].
    Read(Read),
    /// Replicate a record, and retry until it is applied or the leadership ends. Until then its job is not delivered
    /// again. The number is the size in bytes of the stored job that applying the record rewrites.
    Propose(JobRecord, usize),
    /// Report that a tick is dropped, because its retries are exhausted. The job may be a [stub](Job::stub) without its
    /// content.
    GaveUp {
        job: Arc<Job>,
        /// Whether this was the job's last tick.
        was_last: bool,
    },
    /// Report that a job skips ticks, because the clock has jumped forward, or because the job is a janitor: the
    /// recurring reminder with which daprd monitors a workflow.
    Skipped { key: Arc<str> },
    /// Report that the job stays stored but is no longer delivered, because its schedule cannot be parsed.
    Parked { job: Arc<Job>, error: ScheduleError },
}
