//! Conditions that every run must satisfy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use scheduler::core::{Change, Job, Jobs, Record, Schedule, StreamId, Trigger, Version};

use super::super::model::start;
use super::{FAULTS_END, LIMITS, is_limited};

/// After the last fault, a due job is delivered within this time, unless it is limited.
const LATEST: SignedDuration = SignedDuration::from_secs(5);

/// Every new leader has all acknowledged jobs.
pub const NONE_LOST: &str = "no job is lost";
/// Due jobs are delivered in time, and every job to its end.
pub const IN_TIME: &str = "in time";
/// No two streams have the same job at the same time, and none gets a tick whose result another one has,
/// unless a leader has waited in vain for the replica of that one.
pub const ONE_OWNER: &str = "one owner";
/// Each job has exactly its ticks: none too early, after its expiry, or beyond its repeats, and none left out.
pub const ALL_TICKS: &str = "all ticks";
/// Concurrency limits hold for all streams together.
pub const WITHIN_LIMITS: &str = "within limits";
/// [`Dispatcher::check`](scheduler::core::Dispatcher::check).
pub const CONSISTENT: &str = "consistent";

#[derive(Default)]
pub struct Invariants {
    /// Delivered ticks of each job.
    ticks: BTreeMap<Version, BTreeSet<u32>>,
    /// When a sidecar last worked on each job.
    worked_on: BTreeMap<Version, Timestamp>,
    /// Deliveries with a result, as long as their streams are open.
    answered: BTreeMap<Trigger, StreamId>,
    /// Jobs that were under way on a replica that a leader has waited for in vain.
    given_up: BTreeSet<Version>,
    /// Jobs that must be delivered to their end.
    owed: BTreeMap<Version, Arc<Job>>,
    /// The name of the invariant, and what happened.
    pub first_violation: Option<(&'static str, String)>,
}

impl Invariants {
    pub fn blame(&mut self, invariant: &'static str, violation: String) {
        self.first_violation.get_or_insert((invariant, violation));
    }

    /// Returns a job that must still be delivered.
    pub fn owed(&self) -> Option<&Arc<Job>> {
        self.owed.values().next()
    }

    /// Takes note of a committed change.
    pub fn change(&mut self, Change { before, after }: &Change) {
        if let Some(job) = before {
            self.owed.remove(&job.version);
        }
        if let Some(job) = after {
            self.owed.insert(job.version, job.clone());
        }
    }

    /// Takes note of a result.
    pub fn answer(&mut self, trigger: Trigger, stream: StreamId) {
        self.answered.insert(trigger, stream);
    }

    /// Takes note of the end of a stream. If the log lacks a result from it, the delivery is repeated.
    pub fn close(&mut self, stream: StreamId) {
        self.answered.retain(|_, other| *other != stream);
    }

    /// Takes note of jobs that may run twice from now on.
    pub fn give_up(&mut self, jobs: &[Arc<Job>]) {
        self.given_up.extend(jobs.iter().map(|job| job.version));
    }

    /// Checks the jobs of a new leader.
    pub fn check_copy(&mut self, copy: &Jobs, acknowledged: &Jobs) {
        if !copy.all().eq(acknowledged.all()) {
            let (has, of) = (copy.all().count(), acknowledged.all().count());
            self.blame(NONE_LOST, format!("a new leader has other jobs than were acknowledged: {has} instead of {of}"));
        }
    }

    /// Checks that a job that ends by itself had all its ticks, by the clock of the leader that ends it.
    pub fn check_end(&mut self, record: &Record, jobs: &Jobs, clock: Timestamp) {
        let Record::Settle { key, trigger, progress: None } = record else { return };
        let Some(job) = jobs.get(key).filter(|job| job.trigger() == *trigger) else { return };
        let had = self.ticks.get(&job.version).map_or(0, BTreeSet::len);
        if !is_over(&job, had, clock) {
            self.blame(ALL_TICKS, format!("{} ended after {had} ticks", job.name()));
        }
    }

    /// Checks a job that the leader sends to a replica.
    pub fn check_delivery(&mut self, job: &Job, clock: Timestamp) {
        let plan = &job.spec.plan;
        if job.progress.due > clock {
            self.blame(ALL_TICKS, format!("{} is early", job.name()));
        }
        if plan.expiry.is_some_and(|expiry| job.progress.tick > expiry) {
            self.blame(ALL_TICKS, format!("{} is delivered after its expiry", job.name()));
        }
        if plan.request.repeats.is_some_and(|all| job.progress.counter.count >= all) {
            self.blame(ALL_TICKS, format!("{} is delivered more often than it repeats", job.name()));
        }
        if !self.owed.contains_key(&job.version) {
            self.blame(ALL_TICKS, format!("{} is delivered although it was replaced or deleted", job.name()));
        }
    }

    /// Checks a job on which a sidecar begins to work, while others work on the jobs `under_way`.
    pub fn check_work(&mut self, job: &Arc<Job>, under_way: &[&Arc<Job>]) {
        self.ticks.entry(job.version).or_default().insert(job.progress.counter.count);
        if self.given_up.contains(&job.version) {
            return;
        }
        let under_way: Vec<_> = under_way.iter().copied().filter(|job| !self.given_up.contains(&job.version)).collect();
        if under_way.iter().any(|other| other.version == job.version) {
            self.blame(ONE_OWNER, format!("{} is delivered while it is under way", job.name()));
        }
        if self.answered.contains_key(&job.trigger()) {
            self.blame(ONE_OWNER, format!("{} is delivered again after its result", job.name()));
        }
        let limited = || under_way.iter().copied().chain([job]).filter(|job| is_limited(job));
        let with_key = limited().filter(|job| job.spec.concurrency_key.is_some()).count();
        let limited = (limited().count(), with_key);
        if limited.0 > LIMITS.0 as usize || limited.1 > LIMITS.1 as usize {
            self.blame(WITHIN_LIMITS, format!("{limited:?} limited jobs are under way"));
        }
    }

    /// Checks that no due job waits too long. `leap`: difference between the leader's clock and `now`.
    pub fn check_delays(&mut self, jobs: &Jobs, under_way: &[&Arc<Job>], now: Timestamp, leap: SignedDuration) {
        self.worked_on.extend(under_way.iter().map(|job| (job.version, now)));
        let is_late = |job: &Arc<Job>| {
            let due = (job.progress.due - leap).max(start() + FAULTS_END);
            let since = self.worked_on.get(&job.version).map_or(due, |worked_on| due.max(*worked_on));
            !is_limited(job) && now.duration_since(since) > LATEST
        };
        if let Some(late) = jobs.all().find(is_late) {
            self.blame(IN_TIME, format!("{} is late", late.name()));
        }
    }
}

/// Whether no tick follows the current one.
fn is_over(job: &Job, ticks: usize, clock: Timestamp) -> bool {
    let plan = &job.spec.plan;
    let next = |text: &String| Schedule::parse(text).ok()?.next(job.progress.tick, clock);
    let next = plan.request.schedule.as_ref().and_then(next);
    let is_last = plan.request.repeats.is_some_and(|all| ticks == all as usize);
    is_last || plan.expiry.zip(next).is_some_and(|(expiry, next)| next > expiry)
}
