//! The leader's state machine that decides which job is delivered when, and on which stream.
//!
//! Jobs are grouped by *destination*: the app or actor type that receives them. A job is in one place at a time.
//! Normally it waits in its destination's [queue](super::job_queues) until it is due and a stream is available, or at a
//! concurrency [limit](super::limiter), or it is in flight on a stream. After the result, it *rests* until the log
//! contains its next state. A job is in flight twice only if a replica did not report an earlier delivery in time.
//!
//! A replica that briefly lost its quorum may lead again in the same term. Raft then still commits the results that it
//! proposed before, perhaps while their jobs are in flight again. The next delivery then waits for the current one.
//!
//! Only the earliest jobs of destinations with a stream are in memory, up to a size called the *window*. The others are
//! [read](windows) from disk later. Jobs in flight or at a limit are [stubs](Job::stub), without large content.

mod connections;
mod deliveries;
mod handover;
mod import_wait;
mod in_flight_limit;
mod invariants;
mod refill;
mod turn_pause;
mod windows;

use std::collections::HashSet;
use std::mem;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::event::{Command, Event};
use super::job_queues::JobQueues;
use super::limiter::{LimitKey, LimitState, Limiter};
use super::streams::Streams;
use crate::core::cluster::authority::HostList;
use crate::core::model::job::{Job, Trigger};
use crate::core::model::key::Destination;
use crate::core::model::plan::{Outcome, Progress};
use crate::core::model::reserved_types::is_janitor;
use crate::core::now::Now;
use crate::core::state::jobs::{Change, JobRecord};
use deliveries::{Deliveries, Delivery};
use handover::Handover;
pub use import_wait::IMPORT_PAUSE;
use import_wait::ImportWait;
use in_flight_limit::InFlightLimit;
pub use in_flight_limit::MAX_IN_FLIGHT;
pub use invariants::Violation;
use turn_pause::TurnPause;
use windows::Windows;

/// Maximum number of jobs that one step delivers, so that many due jobs do not delay other events.
pub const MAX_AT_ONCE: usize = 1000;
/// Maximum bytes of jobs that one step delivers; the last job may exceed it. The dispatcher learns only between steps
/// whether the connection to a follower is congested.
pub const SIZE_AT_ONCE: usize = 1 << 20;
/// The default window: how many bytes of jobs the queue of one destination holds in memory. Beyond that, the latest
/// jobs stay on disk. When less than a quarter of the window is left, another quarter is read.
pub const WINDOW: usize = 8 << 20;
/// The wall clock counts as having jumped if, since the last step, it has advanced by this much more or less than the
/// uptime.
const JUMP: SignedDuration = SignedDuration::from_mins(1);

/// The delivery state of the leader. A new one is created for each leadership.
#[derive(Debug)]
pub struct Dispatcher {
    windows: Windows,
    /// The size of a window in bytes; see [`WINDOW`].
    window: usize,
    queues: JobQueues,
    streams: Streams,
    /// How long to wait for an unreachable replica to return before its deliveries are repeated on other streams.
    hold: Duration,
    deliveries: Deliveries,
    /// Deliveries whose result has been proposed, but not yet applied from the log.
    resting: HashSet<Trigger>,
    /// The concurrency limits. It is closed exactly while this new leader waits for the replicas to report streams.
    limiter: Limiter,
    in_flight_limit: InFlightLimit,
    handover: Handover,
    import: ImportWait,
    turn_pause: TurnPause,
    /// The wall clock at the last step.
    clock: Timestamp,
    uptime: Duration,
    /// The range of times that the wall clock skipped in its last jump. It is empty after a jump back.
    jump: Range<Timestamp>,
    commands: Vec<Command>,
}

impl Dispatcher {
    /// Starts a leadership. The streams of an unreachable replica count as closed after `hold`.
    pub fn new(now: Now, hold: Duration) -> Self {
        Self {
            windows: Windows::default(),
            window: WINDOW,
            queues: JobQueues::default(),
            streams: Streams::default(),
            hold,
            deliveries: Deliveries::default(),
            resting: HashSet::new(),
            limiter: Limiter::closed(),
            in_flight_limit: InFlightLimit::of(MAX_IN_FLIGHT),
            handover: Handover::until(now.uptime + hold),
            import: ImportWait::default(),
            turn_pause: TurnPause::new(now),
            clock: now.clock,
            uptime: now.uptime,
            jump: now.clock..now.clock,
            commands: Vec::new(),
        }
    }

    /// Sets how long after `now` this new leader waits for stream reports. Until then it holds back jobs that an
    /// earlier leader may have delivered.
    #[must_use]
    pub fn released_after(self, now: Now, hold: Duration) -> Self {
        Self { handover: Handover::until(now.uptime + hold), ..self }
    }

    /// Overrides the window: the bytes of jobs that are queued in memory per destination.
    #[must_use]
    pub fn with_window(self, window: usize) -> Self {
        Self { window, ..self }
    }

    /// Overrides the maximum number of deliveries in flight per destination.
    #[must_use]
    pub fn with_max_in_flight(self, max: usize) -> Self {
        Self { in_flight_limit: InFlightLimit::of(max), ..self }
    }

    /// Updates the list of replicas. It says which hash places the actors of each namespace, and so which sidecar
    /// should get a reminder.
    pub fn set_host_list(&mut self, list: HostList) {
        self.streams.set_list(list);
    }

    /// Filters `destinations` down to those without any stream. Returns `None` while a new leader still waits for
    /// stream reports.
    pub fn unserved(&self, mut destinations: Vec<Destination>) -> Option<Vec<Destination>> {
        destinations.retain(|destination| !self.windows.is_open(destination));
        (!self.limiter.is_closed()).then_some(destinations)
    }

    /// Handles an event, then delivers due jobs.
    pub fn step(&mut self, now: Now, event: Event) -> Vec<Command> {
        let expected = self.clock.saturating_add(now.uptime.saturating_sub(self.uptime)).unwrap_or(now.clock);
        if now.clock.duration_since(expected).abs() > JUMP {
            self.jump = expected..now.clock;
        }
        (self.clock, self.uptime) = (now.clock, now.uptime);
        self.handle(now.uptime, event);
        self.end_holds(now.uptime);
        while let Some(destination) = self.windows.next_due(self.clock) {
            self.plan_read(&destination);
        }
        self.deliver_due();
        mem::take(&mut self.commands)
    }

    fn handle(&mut self, now: Duration, event: Event) {
        match event {
            Event::Read(portion) if portion.read.only.is_some() => {
                if let Some(limit) = self.limiter.received(portion) {
                    self.admit_next(&limit);
                }
            }
            Event::Read(portion) => self.load(portion),
            Event::Importing => self.import.note_write(now),
            Event::Changed(changes) => changes.into_iter().for_each(|change| self.apply(change)),
            Event::Opened { stream, watch, is_paused, in_flight, outdated } => {
                self.open(stream, &watch, in_flight, &outdated);
                if !is_paused {
                    self.resume(stream);
                }
            }
            Event::Answered { trigger, outcome } => self.settle(&trigger, outcome),
            Event::Stalled { stream, unwritten } => {
                self.streams.pause(stream);
                self.take_back(&unwritten);
            }
            Event::Reading { stream } => self.resume(stream),
            Event::Closed { stream } => self.close(stream),
            Event::ReplicaConnected { replica, streams } => {
                for ended in self.streams.of_replica(replica).difference(&streams) {
                    self.close(*ended);
                }
                self.streams.lose(replica, now + self.hold);
            }
            Event::ReplicaLost { replica } => self.streams.lose(replica, now + self.hold),
            Event::ReplicaCongested { replica } => self.streams.begin_congestion(replica),
            Event::CongestionEnded { replica } => {
                let blocked = self.streams.end_congestion(replica);
                self.wake(blocked);
            }
            Event::AllStreamsReported => self.handover.end_at(now),
            Event::Tick => {}
        }
    }

    /// How long to wait for an event before the next [`Event::Tick`]. It is zero if there is more to deliver.
    pub fn pause(&self, now: Now) -> Option<Duration> {
        let due = self.queues.next_at().into_iter().chain(self.windows.next_at()).min();
        let due = due.map(|due| Duration::try_from(due.duration_since(now.clock)).unwrap_or_default());
        let is_holding = self.handover.held().next().is_some() || self.limiter.is_closed();
        let ends = [
            is_holding.then(|| self.handover.end()),
            self.streams.next_loss(),
            self.import.end(),
            self.turn_pause.end(),
        ];
        let limit = ends.into_iter().flatten().min().map(|limit| limit.saturating_sub(now.uptime));
        due.into_iter().chain(limit).min()
    }

    /// Number of deliveries in flight, that is, without a result.
    pub fn in_flight(&self) -> usize {
        self.deliveries.count()
    }

    /// The states of all concurrency limits.
    pub fn limits(&self) -> Vec<LimitState> {
        self.limiter.states(|destination| self.queues.count_due(destination, self.clock))
    }

    /// Ends the waits that have expired: the hold of a new leader, the wait for an import, and the hold on the streams
    /// of unreachable replicas. Also resumes postponed reads.
    fn end_holds(&mut self, now: Duration) {
        if self.handover.end() <= now {
            for limit in self.limiter.open() {
                self.admit_next(&limit);
            }
            for _ in 0..MAX_AT_ONCE {
                let Some(job) = self.handover.release_next() else { break };
                self.release(job);
            }
        }
        for _ in 0..MAX_AT_ONCE {
            let Some(job) = self.turn_pause.release_next(now) else { break };
            self.release(job);
        }
        for destination in self.handover.take_postponed() {
            self.plan_read(&destination);
        }
        let imported = self.import.take_woken(now);
        self.wake(imported);
        while let Some(stream) = self.streams.take_lost(now) {
            self.close(stream);
        }
    }

    /// Queues a job that was held back.
    fn release(&mut self, job: Arc<Job>) {
        let destination = job.spec.target.destination.clone();
        self.queues.insert(job);
        self.trim(&destination);
    }

    /// Makes the queues of these destinations try their first job again.
    fn wake(&mut self, destinations: impl IntoIterator<Item = Destination>) {
        for destination in destinations {
            self.queues.wake(&destination);
        }
    }

    fn deliver_due(&mut self) {
        let mut size = 0;
        for _ in 0..MAX_AT_ONCE {
            if size >= SIZE_AT_ONCE {
                return;
            }
            let Some(destination) = self.queues.next(self.clock) else { return };
            size += self.deliver_next(&destination).unwrap_or_default();
            self.plan_read(&destination);
        }
    }

    /// Delivers the first job of a destination if it is due, and returns its size in bytes. Returns `None` if nothing
    /// was delivered. A queue that lacks a stream, or is at the limit of its actor type, is woken again when that
    /// changes.
    fn deliver_next(&mut self, destination: &Destination) -> Option<usize> {
        let Some(stream) = self.streams.next(destination) else {
            self.streams.note_blocked(destination);
            return None;
        };
        if !self.limiter.has_room(&LimitKey::of_type(destination))
            || !self.in_flight_limit.admits(destination, &self.deliveries)
            || self.queues.first(destination).is_some_and(|job| self.import.delays(job))
        {
            return None;
        }
        let job = self.queues.take_due(destination, self.clock)?;
        // Hold back even a job that has only just become due: the clock of the previous leader may have been ahead.
        if self.limiter.is_closed() && !self.handover.is_fresh(&job) {
            self.handover.hold(job);
            return None;
        }
        let limit = LimitKey::of_job(&job);
        if self.deliveries.is_running(job.version) {
            self.deliveries.set_next(job);
            // The limiter may have admitted this job, and then has room for another one.
            self.admit_next(&limit);
            return None;
        }
        if self.streams.is_before_1_19(stream) && self.turn_pause.holds(&job, self.uptime) {
            self.admit_next(&limit);
            return None;
        }
        if !self.limiter.has_room(&limit) {
            self.wait_at_limit(&job);
            return None;
        }
        let size = job.inline_size();
        let stream = self.streams.choose(&job.spec.target, stream);
        self.start(Delivery { job: job.stub(), stream, is_stale: false });
        self.commands.push(Command::Deliver { stream, job });
        if limit.concurrency_key.is_some() {
            self.admit_next(&limit);
        }
        Some(size)
    }

    /// Records a delivery that starts, or that an earlier leader has started.
    fn start(&mut self, delivery: Delivery) {
        self.limiter.start(&delivery.job);
        self.streams.add_delivery(delivery.stream, delivery.job.trigger());
        self.deliveries.start(delivery);
    }

    /// Ends a delivery. Returns its job, unless the job has changed since.
    fn finish(&mut self, trigger: &Trigger) -> Option<Arc<Job>> {
        let (Delivery { job, stream, is_stale }, next) = self.deliveries.finish(trigger)?;
        self.streams.remove_delivery(stream, trigger);
        self.limiter.finish(&job.spec, self.clock);
        for limit in LimitKey::all(&job.spec) {
            self.admit_next(&limit);
        }
        if let Some(next) = next {
            self.queues.insert(next);
        }
        let woken = self.in_flight_limit.take_woken(&job.spec.target.destination, &self.deliveries);
        self.wake(woken);
        (!is_stale).then_some(job)
    }

    /// Moves the first job that waits at `limit` back to its queue, if the limit has room. Jobs are admitted one at a
    /// time: delivering that job admits the next one if there is still room.
    fn admit_next(&mut self, limit: &LimitKey) {
        if let Some(job) = self.limiter.next(limit) {
            self.queues.insert(job);
        }
        self.commands.extend(self.limiter.plan_read(limit).map(Command::Read));
        self.queues.wake(&limit.destination);
    }

    /// Ends deliveries that will get no result, and queues their jobs again unless they have changed since.
    fn take_back<'a>(&mut self, triggers: impl IntoIterator<Item = &'a Trigger>) {
        for trigger in triggers {
            if let Some(job) = self.finish(trigger) {
                let destination = job.spec.target.destination.clone();
                self.insert_fresh(job);
                self.trim(&destination);
            }
        }
    }

    /// Ends a delivery with its result, and proposes the record that moves the job to its next tick or retry, or
    /// deletes it. Nothing is proposed if the job has changed since it was delivered.
    fn settle(&mut self, trigger: &Trigger, outcome: Outcome) {
        let Some(job) = self.finish(trigger) else { return };
        let suspended = Progress::parked(job.progress.counter.next(job.progress.tick));
        let mut progress = job.spec.plan.settle(&job.progress, outcome, self.clock).unwrap_or(Some(suspended));
        if let Some(skipped) = progress.and_then(|next| self.without_useless_ticks(&job, &next)) {
            self.commands.push(Command::Skipped { key: job.spec.key.clone() });
            progress = Some(skipped);
        }
        if outcome == Outcome::Failed && progress.is_none_or(|next| next.counter.attempts == 0) {
            self.commands.push(Command::GaveUp { job: job.clone(), was_last: progress.is_none() });
        }
        self.resting.insert(*trigger);
        let rewritten = if progress.is_some() { job.inline_size() } else { 0 };
        let record = JobRecord::Settle { key: job.spec.key.clone(), trigger: *trigger, progress };
        self.commands.push(Command::Propose(record, rewritten));
    }

    /// Returns the progress after skipping a long backlog of ticks that no app waits for, or `None` if there is none.
    /// Such ticks are those of a janitor (the recurring reminder with which daprd monitors a workflow), and those that
    /// fell into a forward jump of the clock.
    fn without_useless_ticks(&self, job: &Job, next: &Progress) -> Option<Progress> {
        let left_out = self.jump.contains(&next.tick).then_some(self.jump.end);
        job.spec.plan.without_backlog(next, if is_janitor(&job.spec) { self.clock } else { left_out? })
    }

    fn apply(&mut self, Change { before, after }: Change) {
        // An import may write the progress that a job already has. Nothing changes then.
        if let (Some(before), Some(after)) = (&before, &after)
            && before.trigger() == after.trigger()
            && !self.resting.contains(&after.trigger())
        {
            return;
        }
        if let Some(new) = after.as_ref().filter(|after| before.as_ref().is_none_or(|job| job.version != after.version))
        {
            self.turn_pause.note_new(new);
        }
        let waited = before.filter(|job| self.forget(job)).map(|job| job.version);
        let Some(job) = after else { return };
        self.report_if_parked(&job);
        // If this version of the job was still waiting here, its result comes from an earlier leadership. Another
        // leader may since have delivered it again, on a stream that was not reported yet, so it must be held back like
        // any older job.
        if self.limiter.is_closed() && waited != Some(job.version) {
            self.handover.note_fresh(&job);
        }
        let destination = job.spec.target.destination.clone();
        if self.windows.includes(&job, self.clock) {
            self.enqueue(job);
        }
        self.trim(&destination);
    }

    /// Queues a job that is known not to be in flight anywhere, so that a new leader need not hold it back.
    fn insert_fresh(&mut self, job: Arc<Job>) {
        if self.limiter.is_closed() {
            self.handover.note_fresh(&job);
        }
        self.queues.insert(job);
    }

    /// Forgets the previous state of a job that has changed in the log. Returns true if the job was waiting, in memory
    /// or on disk, and false if it was in flight or had a result.
    fn forget(&mut self, job: &Job) -> bool {
        self.windows.forget(job);
        let (has_result, is_in_flight) =
            (self.resting.remove(&job.trigger()), self.deliveries.set_stale(&job.trigger()));
        let waited = !has_result && !is_in_flight;
        if waited {
            self.remove_waiting(job);
        }
        waited
    }

    /// Removes a job from wherever it waits.
    fn remove_waiting(&mut self, job: &Job) {
        if self.handover.remove(job) || self.turn_pause.remove(job) {
            return;
        }
        if self.limiter.remove(job) {
            self.commands.extend(self.limiter.plan_read(&LimitKey::of_job(job)).map(Command::Read));
            self.plan_read(&job.spec.target.destination);
        } else if !self.deliveries.remove_next(job) && self.queues.remove(job) {
            // The limiter may have admitted this job, and then has room for another one.
            self.admit_next(&LimitKey::of_job(job));
            self.plan_read(&job.spec.target.destination);
        }
    }
}
