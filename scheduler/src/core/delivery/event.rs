//! Inputs and outputs of the dispatcher.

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
    /// The answer to [`Command::Read`]. All changes that led to these jobs must have come before.
    Read(Portion),
    /// `dapr scheduler import` has stored something, and may store more.
    Importing,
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
        /// Those of them whose jobs have changed since; see [`Event::compared_with`].
        outdated: BTreeSet<Trigger>,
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

impl Event {
    /// A stream whose unfinished deliveries were not compared with the stored jobs yet.
    pub fn opened(stream: StreamId, watch: Arc<Watch>, is_paused: bool, under_way: Vec<Arc<Job>>) -> Self {
        Self::Opened { stream, watch, is_paused, under_way, outdated: BTreeSet::new() }
    }

    /// Replaces the unfinished deliveries of a stream by the leader's jobs, or marks them as outdated.
    #[must_use]
    pub fn compared_with(mut self, jobs: &JobView) -> Self {
        if let Self::Opened { under_way, outdated, .. } = &mut self {
            for job in under_way {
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
        /// The result of the sidecar is for its [`Job::trigger`]. It may be a [stub](Job::stub).
        job: Arc<Job>,
    },
    /// Read the next jobs of an audience, and answer with [`Event::Read`].
    Read(Read),
    /// Replicate a record. Repeat it until it is applied or the leadership ends: the job rests until then. With the
    /// bytes of the row that it writes again.
    Propose(JobRecord, usize),
    /// The last attempt at a tick has failed. The job may be a [stub](Job::stub).
    GaveUp {
        job: Arc<Job>,
        /// No tick follows.
        was_last: bool,
    },
    /// The job is not delivered any more, because its schedule cannot be parsed.
    Parked { job: Arc<Job>, error: ScheduleError },
}
