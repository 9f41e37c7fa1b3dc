//! Pauses a workflow whose *turn*, one run of the workflow's code that a reminder triggers, was interrupted.
//!
//! When its stream ends, daprd cancels a turn, but the app still answers it. Before 1.19, daprd takes that answer for
//! the one to the workflow's next turn, and the workflow may then get stuck. So the next turn waits until the app has
//! probably answered.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::MAX_IN_FLIGHT;
use crate::core::delivery::job_queues::Queue;
use crate::core::model::job::{Job, Trigger, Version};
use crate::core::model::key::Target;
use crate::core::model::reserved_types::app_of_workflows;
use crate::core::now::Now;

/// How long the next turn waits. A turn only replays the workflow's history, which usually takes milliseconds.
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct TurnPause {
    /// When this leadership began. Which turns were interrupted just before is not known, so all turns that were stored
    /// and due by then wait until `PAUSE` after it, if they go to a sidecar before 1.19.
    began: Now,
    /// The version of the first job that was stored in this leadership.
    first_new: Option<Version>,
    /// The interrupted workflows, with the uptime at which their pause ends.
    workflows: HashMap<Target, Duration>,
    held: Queue,
    /// When the held turns are released. Entries of turns that were removed stay until then.
    ends: BTreeSet<(Duration, Trigger)>,
}

fn is_turn(job: &Job) -> bool {
    app_of_workflows(&job.spec.target.destination).is_some_and(|(_, kind)| kind == "workflow")
}

impl TurnPause {
    pub fn new(began: Now) -> Self {
        Self { began, first_new: None, workflows: HashMap::new(), held: Queue::new(), ends: BTreeSet::new() }
    }

    pub fn note_new(&mut self, job: &Job) {
        self.first_new.get_or_insert(job.version);
    }

    /// Notes the jobs that were in flight on a stream of a sidecar before 1.19, which has ended at the uptime `now`.
    pub fn interrupt<'a>(&mut self, jobs: impl Iterator<Item = &'a Arc<Job>>, now: Duration) {
        self.workflows.retain(|_, end| *end > now);
        self.workflows.extend(jobs.filter(|job| is_turn(job)).map(|job| (job.spec.target.clone(), now + PAUSE)));
    }

    /// Holds back a job that is about to go to a sidecar before 1.19, if it is a turn that must wait. Returns whether
    /// it did.
    pub fn holds(&mut self, job: &Arc<Job>, now: Duration) -> bool {
        // The number of held turns is bounded, because no more than `MAX_IN_FLIGHT` can have been interrupted.
        if !is_turn(job) || self.held.len() >= MAX_IN_FLIGHT {
            return false;
        }
        let is_old = self.first_new.is_none_or(|new| job.version < new) && job.progress.due <= self.began.clock;
        let end = self.workflows.get(&job.spec.target).copied().max(is_old.then(|| self.began.uptime + PAUSE));
        let Some(end) = end.filter(|end| *end > now) else { return false };
        self.ends.insert((end, job.trigger()));
        self.held.insert(job.trigger(), job.stub());
        true
    }

    /// Removes a turn that has changed, or is read again. Returns whether it was held.
    pub fn remove(&mut self, job: &Job) -> bool {
        self.held.remove(&job.trigger()).is_some()
    }

    /// Returns a turn whose pause has ended by `now`.
    pub fn release_next(&mut self, now: Duration) -> Option<Arc<Job>> {
        while self.end()? <= now {
            if let Some(job) = self.ends.pop_first().and_then(|(_, trigger)| self.held.remove(&trigger)) {
                return Some(job);
            }
        }
        None
    }

    /// The uptime at which the next pause ends.
    pub fn end(&self) -> Option<Duration> {
        self.ends.first().map(|(end, _)| *end)
    }

    pub fn held(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.held.values()
    }
}
