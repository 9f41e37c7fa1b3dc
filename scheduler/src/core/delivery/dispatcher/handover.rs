//! Keeps a new leader, after a failover, from repeating the deliveries of an earlier one.
//!
//! A job that an earlier leader has delivered may still be running. The new leader learns of that when the replicas
//! report their streams, so it holds due jobs back until they have, or until a deadline.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use crate::core::delivery::job_queues::Queue;
use crate::core::model::job::{Job, Trigger};
use crate::core::model::key::Destination;

/// Maximum bytes of the jobs that are held back. While it is reached, the queues are not refilled from disk.
const MAX_HELD: usize = 32 << 20;

/// The jobs that a new leader holds back.
#[derive(Debug)]
pub struct Handover {
    /// The uptime at which the leader stops waiting for reports. Then the held jobs are released, and jobs with a
    /// concurrency limit may start.
    end: Duration,
    held: Queue,
    /// Total size of the jobs in `held`, in bytes.
    held_size: usize,
    /// Deliveries that need not be held back. They became possible only during this leadership, so no other leader can
    /// have made them.
    fresh: BTreeSet<Trigger>,
    /// Destinations whose next read from disk waits until `held_size` is below [`MAX_HELD`].
    postponed: BTreeSet<Destination>,
}

impl Handover {
    /// Waits for reports until the uptime `end`.
    pub fn until(end: Duration) -> Self {
        Self { end, held: Queue::new(), held_size: 0, fresh: BTreeSet::new(), postponed: BTreeSet::new() }
    }

    pub fn end(&self) -> Duration {
        self.end
    }

    /// Ends the wait at `now`, because all replicas have reported their streams.
    pub fn end_at(&mut self, now: Duration) {
        self.end = self.end.min(now);
    }

    /// Notes that no earlier leader can have delivered this state of the job, so that it need not be held back.
    pub fn note_fresh(&mut self, job: &Job) {
        self.fresh.insert(job.trigger());
    }

    pub fn is_fresh(&self, job: &Job) -> bool {
        self.fresh.contains(&job.trigger())
    }

    pub fn hold(&mut self, job: Arc<Job>) {
        self.held_size += job.spec.inline_size();
        self.held.insert(job.trigger(), job);
    }

    /// Removes a job that has changed, or that turns out to be in flight. Returns whether it was held.
    pub fn remove(&mut self, job: &Job) -> bool {
        self.held.remove(&job.trigger()).inspect(|held| self.held_size -= held.spec.inline_size()).is_some()
    }

    /// Returns the earliest held job, and forgets which jobs are fresh. Call it only after the end of the wait.
    pub fn release_next(&mut self) -> Option<Arc<Job>> {
        self.fresh.clear();
        self.held.pop_first().map(|(_, job)| job).inspect(|job| self.held_size -= job.spec.inline_size())
    }

    pub fn held(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.held.values()
    }

    /// Postpones a read for `destination` if too many bytes are held already. Returns whether it did.
    pub fn postpones(&mut self, destination: &Destination) -> bool {
        let is_full = self.held_size >= MAX_HELD;
        if is_full {
            self.postponed.insert(destination.clone());
        }
        is_full
    }

    /// Returns the destinations whose reads were postponed, as soon as there is room again.
    pub fn take_postponed(&mut self) -> BTreeSet<Destination> {
        if self.held_size < MAX_HELD { mem::take(&mut self.postponed) } else { BTreeSet::new() }
    }
}
