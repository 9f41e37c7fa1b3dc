//! Holds back imported jobs that lack their counter while `dapr scheduler import` runs. The import writes all jobs
//! before their counters of finished ticks, so an overdue job that was delivered at once would repeat ticks that are
//! done. The jobs that are queued behind such a job wait with it.

use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;

use crate::core::model::job::Job;
use crate::core::model::key::Destination;
use crate::core::model::plan::{Counter, Progress};

/// Idle timeout of `dapr scheduler import`. An import counts as finished after this long without a write.
pub const IMPORT_PAUSE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct ImportWait {
    /// The uptime at which the running import counts as finished. `None` without an import.
    end: Option<Duration>,
    /// The destinations whose next job waits for that.
    waiting: BTreeSet<Destination>,
}

impl ImportWait {
    /// Notes that an import has written something at the uptime `now`.
    pub fn note_write(&mut self, now: Duration) {
        self.end = Some(now + IMPORT_PAUSE);
    }

    pub fn end(&self) -> Option<Duration> {
        self.end
    }

    /// Whether this job must wait for the import to write its counter of finished ticks. If so, its destination waits
    /// until [`Self::take_woken`] returns it.
    pub fn delays(&mut self, job: &Job) -> bool {
        // An import marks a job whose counter may still arrive by making it due later than its tick.
        let Progress { counter, tick, due } = job.progress;
        let must_wait = self.end.is_some() && counter == Counter::default() && due > tick;
        if must_wait {
            self.waiting.insert(job.spec.target.destination.clone());
        }
        must_wait
    }

    pub fn is_waiting(&self, destination: &Destination) -> bool {
        self.waiting.contains(destination)
    }

    /// Returns the waiting destinations if the import has finished by `now`.
    pub fn take_woken(&mut self, now: Duration) -> BTreeSet<Destination> {
        self.end.take_if(|end| *end <= now).map(|_| mem::take(&mut self.waiting)).unwrap_or_default()
    }
}
