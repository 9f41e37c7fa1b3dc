//! A replica, its copy of the jobs, and the messages between it and the leader.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use jiff::Timestamp;
use scheduler::core::{Change, DeliveryTracker, Event, Job, StreamId};
use scheduler::replicated_state::{ReplicatedState, Update};

use super::log::Log;

/// Messages under way with their times of arrival. They arrive in the order in which they were sent.
pub type Mail<T> = VecDeque<(Timestamp, T)>;

pub fn post<T>(mail: &mut Mail<T>, arrival: Timestamp, message: T) {
    let arrival = mail.back().map_or(arrival, |(last, _)| arrival.max(*last));
    mail.push_back((arrival, message));
}

pub fn receive<T>(mail: &mut Mail<T>, now: Timestamp) -> Option<T> {
    mail.pop_front_if(|(arrival, _)| *arrival <= now).map(|(_, message)| message)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// It is no member of the cluster.
    #[default]
    Absent,
    Running,
    /// It runs, but reaches no other replica.
    CutOff,
    /// Its process does nothing until it continues. Its streams stay open.
    Suspended,
    /// Its process has crashed.
    Down,
}

impl Condition {
    /// Whether it handles the messages of its sidecars.
    pub fn is_awake(self) -> bool {
        matches!(self, Self::Running | Self::CutOff)
    }
}

/// The connection of a replica to the leader. The streams of the leader's own replica use one as well.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Link {
    #[default]
    Broken,
    /// The leader has got no message over it yet.
    New,
    /// The leader can send jobs.
    Open,
    /// The replica has reported all its streams, and the leader answers it.
    Complete,
}

/// The default is a process that has just started.
#[derive(Default)]
pub struct Replica {
    /// Id in Raft. A replica that lost its disk, or joins again, gets another one.
    pub number: u64,
    pub condition: Condition,
    /// Whether it is about to leave the cluster: it gets no deliveries.
    pub is_leaving: bool,
    pub last_stream: u64,
    pub tracker: DeliveryTracker,
    pub state: ReplicatedState,
    /// Number of log entries in `state`.
    pub applied: usize,
    pub link: Link,
    /// When a leader last answered it.
    pub answered: Timestamp,
    /// Whether the leader noticed that the link broke.
    pub is_missed: bool,
    /// Whether it has reported all its streams to the leader, perhaps over an earlier link.
    pub is_known: bool,
    /// Messages to the leader.
    pub events: Mail<Event>,
    pub deliveries: Mail<(StreamId, Arc<Job>)>,
}

impl Replica {
    /// Breaks the link. Messages under way are lost.
    pub fn cut(&mut self) {
        if mem::replace(&mut self.link, Link::Broken) != Link::Broken {
            self.events.clear();
            self.deliveries.clear();
        }
    }

    /// Applies the entries that it lacks, and returns the changes. There are none for those in a snapshot.
    pub fn catch_up(&mut self, log: &Log) -> Vec<Change> {
        self.applied = log.replay(&mut self.state, self.applied);
        let mut changes = Vec::new();
        for update in self.state.take_updates() {
            match update {
                Update::Entry { results, .. } => changes.extend(results.into_iter().flatten().flatten()),
                Update::Reset => self.tracker.catch_up(self.state.jobs()),
            }
        }
        for change in &changes {
            self.tracker.apply(change);
        }
        changes
    }
}
