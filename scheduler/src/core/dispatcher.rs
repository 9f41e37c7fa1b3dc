//! The leader's decisions: which job is delivered when, and on which stream.
//!
//! A job is in one place at a time. It waits in a [queue](super::job_queues) for its time and for a stream, or at a
//! [limit](super::limiter) for other jobs with its concurrency key, or it is under way on a stream. After the result,
//! it rests until the log contains its next state. A job has two deliveries under way only if a replica did not report
//! its streams in time, and they still have the job.
//!
//! A replica that lost its majority for a moment may lead again in the same term. Raft then still commits results that
//! the replica had proposed before, perhaps when their jobs are under way again. The next delivery then waits for the
//! end of the current one.
//!
//! A new leader reads all stored jobs before it delivers the first one. Meanwhile jobs may change, but events of
//! streams wait.

mod deliveries;
mod invariants;
mod loading;

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use super::event::{Command, Event};
use super::job::{Job, Trigger};
use super::job_queues::{JobQueues, Queue};
use super::jobs::{Change, Record};
use super::key::Audience;
use super::limiter::{LimitKey, LimitState, Limiter};
use super::now::Now;
use super::plan::{Outcome, Progress};
use super::schedule::Schedule;
use super::streams::{StreamId, Streams, Watch};
use deliveries::{Deliveries, Delivery};
pub use invariants::Violation;
use loading::Loading;

/// Largest number of jobs in one step, so that many due jobs do not delay other events.
pub const MAX_AT_ONCE: usize = 1000;
/// Size of the jobs in one step, which the last one may exceed. Only after a step is it known whether the connection of
/// a replica has room for more.
pub const SIZE_AT_ONCE: usize = 1 << 20;

/// The state of a leader. It lasts as long as the leadership.
#[derive(Debug)]
pub struct Dispatcher {
    /// `None` once all stored jobs are read.
    loading: Option<Loading>,
    /// How long the deliveries of an unreachable replica are not repeated.
    hold: Duration,
    queues: JobQueues,
    /// Jobs that an earlier leader may have delivered, on streams that were not reported yet.
    held: Queue,
    /// The uptime from which neither these jobs nor limited ones are held back.
    release: Duration,
    /// Deliveries that became possible since this replica leads, until `release`. No other leader can have made them.
    fresh: BTreeSet<Trigger>,
    limiter: Limiter,
    streams: Streams,
    /// Audiences whose streams are all at congested replicas.
    blocked: BTreeSet<Audience>,
    deliveries: Deliveries,
    /// Lost streams, with the uptime from which they count as ended.
    losses: BTreeSet<(Duration, StreamId)>,
    /// The wall clock at the last step.
    clock: Timestamp,
    commands: Vec<Command>,
}

impl Dispatcher {
    /// Starts a leadership, which needs all stored jobs ([`Event::Stored`]). The streams of an unreachable replica
    /// count as closed after `hold`.
    pub fn new(now: Now, hold: Duration) -> Self {
        Self {
            loading: Some(Loading::default()),
            hold,
            queues: JobQueues::default(),
            held: Queue::new(),
            release: now.uptime + hold,
            fresh: BTreeSet::new(),
            limiter: Limiter::closed(),
            streams: Streams::default(),
            blocked: BTreeSet::new(),
            deliveries: Deliveries::default(),
            losses: BTreeSet::new(),
            clock: now.clock,
            commands: Vec::new(),
        }
    }

    /// Sets another time for which deliveries of an earlier leader may be under way on unknown streams.
    #[must_use]
    pub fn released_after(mut self, now: Now, hold: Duration) -> Self {
        self.release = now.uptime + hold;
        self
    }

    /// Handles an event, then delivers due jobs.
    pub fn step(&mut self, now: Now, event: Event) -> Vec<Command> {
        self.clock = now.clock;
        match &mut self.loading {
            Some(loading) if !matches!(event, Event::Stored { .. } | Event::Changed(_) | Event::Tick) => {
                loading.defer(now.uptime, event);
            }
            _ => self.handle(now.uptime, event),
        }
        if self.loading.is_none() {
            self.end_holds(now.uptime);
            self.deliver_due();
        }
        mem::take(&mut self.commands)
    }

    fn handle(&mut self, now: Duration, event: Event) {
        match event {
            Event::Stored { jobs, is_last } => self.load(jobs, is_last),
            Event::Changed(changes) => changes.into_iter().for_each(|change| self.apply(change)),
            Event::Opened { stream, watch, is_paused, under_way } => {
                self.open(stream, &watch, under_way);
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
                self.lose_replica(replica, now);
            }
            Event::ReplicaLost { replica } => self.lose_replica(replica, now),
            Event::ReplicaCongested { replica } => self.streams.set_congested(replica, true),
            Event::CongestionEnded { replica } => {
                self.streams.set_congested(replica, false);
                for audience in mem::take(&mut self.blocked) {
                    self.queues.wake(&audience);
                }
            }
            Event::AllStreamsReported => self.release = self.release.min(now),
            Event::Tick => {}
        }
    }

    /// Adds stored jobs. After the last ones, handles the events that waited for them.
    fn load(&mut self, jobs: Vec<Arc<Job>>, is_last: bool) {
        let Some(loading) = &self.loading else { return };
        for job in jobs.into_iter().filter(|job| !loading.is_known(job)) {
            self.commands.extend(parked(&job));
            if job.progress.due <= self.clock {
                self.held.insert(job.trigger(), job);
            } else {
                self.queues.insert(job);
            }
        }
        if is_last {
            for (then, event) in self.loading.take().into_iter().flat_map(Loading::into_events) {
                self.handle(then, event);
            }
        }
    }

    /// How long to wait for an event before the next [`Event::Tick`]. It is zero if there is more to deliver.
    pub fn pause(&self, now: Now) -> Option<Duration> {
        let due = self.queues.next_at();
        let due = due.map(|due| Duration::try_from(due.duration_since(now.clock)).unwrap_or_default());
        let release = (!self.held.is_empty() || self.limiter.is_closed()).then_some(self.release);
        let loss = self.losses.first().map(|(until, _)| *until);
        let limit = release.into_iter().chain(loss).min().map(|limit| limit.saturating_sub(now.uptime));
        due.into_iter().chain(limit).min()
    }

    /// The states of all concurrency limits.
    pub fn limits(&self) -> Vec<LimitState> {
        self.limiter.states(|audience| self.queues.count_due(audience, self.clock))
    }

    fn lose_replica(&mut self, replica: u64, now: Duration) {
        let until = now + self.hold;
        self.losses.extend(self.streams.lose(replica, until).into_iter().map(|stream| (until, stream)));
    }

    /// Releases jobs that waited for the end of unreachable streams.
    fn end_holds(&mut self, now: Duration) {
        if self.release <= now {
            for limit in self.limiter.open() {
                self.admit_next(&limit);
            }
            self.fresh.clear();
            for _ in 0..MAX_AT_ONCE {
                let Some((_, job)) = self.held.pop_first() else { break };
                self.queues.insert(job);
            }
        }
        while let Some((until, stream)) = self.losses.first().copied().filter(|(until, _)| *until <= now) {
            self.losses.pop_first();
            if self.streams.is_lost(stream, until) {
                self.close(stream);
            }
        }
    }

    fn deliver_due(&mut self) {
        let mut size = 0;
        for _ in 0..MAX_AT_ONCE {
            if size >= SIZE_AT_ONCE {
                return;
            }
            let Some(audience) = self.queues.next(self.clock) else { return };
            size += self.deliver_next(&audience).unwrap_or_default();
        }
    }

    /// Delivers the next job of an audience if it is due, and returns its size. Without a stream, or at the limit of
    /// its actor type, the queue becomes ready again when that has changed.
    fn deliver_next(&mut self, audience: &Audience) -> Option<usize> {
        let Some(stream) = self.streams.next(audience) else {
            if self.streams.has_any(audience) {
                self.blocked.insert(audience.clone());
            }
            return None;
        };
        if !self.limiter.has_room(&LimitKey::of_type(audience)) {
            return None;
        }
        let job = self.queues.take_due(audience, self.clock)?;
        // The clock of the last leader may have been ahead.
        if self.limiter.is_closed() && !self.fresh.contains(&job.trigger()) {
            self.held.insert(job.trigger(), job);
            return None;
        }
        let limit = LimitKey::of_job(&job);
        if self.deliveries.is_running(job.version) {
            self.deliveries.set_next(job);
            // The limiter may have admitted this job, and then has room for another one.
            self.admit_next(&limit);
            return None;
        }
        if !self.limiter.has_room(&limit) {
            self.limiter.hold_back(job);
            return None;
        }
        let size = job.spec.size();
        self.streams.set_last(audience, stream);
        self.start(Delivery { job: job.clone(), stream, is_stale: false });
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
        (!is_stale).then_some(job)
    }

    /// Admits the next job that waits for a limit. If there is still room when that job is delivered, the delivery
    /// admits another one.
    fn admit_next(&mut self, limit: &LimitKey) {
        if let Some(job) = self.limiter.next(limit) {
            self.queues.insert(job);
        }
        self.queues.wake(&limit.audience);
    }

    /// Returns unfinished deliveries to the queues, for other streams.
    fn take_back<'a>(&mut self, triggers: impl IntoIterator<Item = &'a Trigger>) {
        for trigger in triggers {
            if let Some(job) = self.finish(trigger) {
                self.insert_fresh(job);
            }
        }
    }

    /// Ends a delivery that has a result.
    fn settle(&mut self, trigger: &Trigger, outcome: Outcome) {
        let Some(job) = self.finish(trigger) else { return };
        let suspended = Progress::parked(job.progress.counter.next(job.progress.tick));
        let progress = job.spec.plan.settle(&job.progress, outcome, self.clock).unwrap_or(Some(suspended));
        self.commands.push(Command::Propose(Record::Settle { key: job.spec.key.clone(), trigger: *trigger, progress }));
    }

    fn apply(&mut self, change: Change) {
        if let Some(loading) = &mut self.loading {
            loading.note_change(&change);
        }
        let Change { before, after } = change;
        self.commands.extend(after.as_ref().and_then(parked));
        // While jobs are read, all of them wait, also those that are not read yet.
        let waited = before.filter(|job| self.forget(job) || self.loading.is_some()).map(|job| job.version);
        match after {
            // An earlier leadership settled it. A later one may have delivered it again, on a stream that was not
            // reported yet.
            Some(job) if waited == Some(job.version) => self.queues.insert(job),
            Some(job) => self.insert_fresh(job),
            None => {}
        }
    }

    /// Adds a job that is certainly not under way.
    fn insert_fresh(&mut self, job: Arc<Job>) {
        if self.limiter.is_closed() {
            self.fresh.insert(job.trigger());
        }
        self.queues.insert(job);
    }

    /// Forgets a job that has changed, and returns whether it waited.
    fn forget(&mut self, job: &Job) -> bool {
        !self.deliveries.set_stale(&job.trigger()) && self.remove_waiting(job)
    }

    /// Removes a job from wherever it waits, and returns whether it did.
    fn remove_waiting(&mut self, job: &Job) -> bool {
        if self.held.remove(&job.trigger()).is_some() || self.limiter.remove(job) || self.deliveries.remove_next(job) {
            return true;
        }
        let did_wait = self.queues.remove(job);
        if did_wait {
            // The limiter may have admitted this job, and then has room for another one.
            self.admit_next(&LimitKey::of_job(job));
        }
        did_wait
    }

    fn open(&mut self, stream: StreamId, watch: &Arc<Watch>, under_way: Vec<Arc<Job>>) {
        let known = self.streams.open(stream, watch);
        self.limiter.add_limits(watch);
        let mut unconfirmed = BTreeSet::new();
        if let Some(known) = known {
            self.remove_limits(&known.watch);
            unconfirmed = known.under_way;
        }
        for job in under_way {
            if unconfirmed.remove(&job.trigger()) {
                self.streams.add_delivery(stream, job.trigger());
            } else if !self.deliveries.has(&job.trigger()) {
                // An earlier leader delivered the job.
                let is_stale = !self.remove_waiting(&job);
                self.start(Delivery { job, stream, is_stale });
            }
        }
        // The other deliveries did not reach the stream.
        self.take_back(&unconfirmed);
    }

    /// Resumes a stream, and wakes the queue of each audience that it serves.
    fn resume(&mut self, stream: StreamId) {
        let Some(watch) = self.streams.resume(stream) else { return };
        for audience in &watch.audiences {
            self.queues.wake(audience);
        }
    }

    fn close(&mut self, id: StreamId) {
        let Some(stream) = self.streams.close(id) else { return };
        self.remove_limits(&stream.watch);
        self.take_back(&stream.under_way);
    }

    fn remove_limits(&mut self, watch: &Watch) {
        self.limiter.remove_limits(watch);
        for limit in &watch.limits {
            self.admit_next(&limit.into());
        }
    }
}

/// Reports a stored job that is never delivered, because its schedule cannot be parsed.
fn parked(job: &Arc<Job>) -> Option<Command> {
    let schedule = job.spec.plan.request.schedule.as_ref().filter(|_| job.progress.due == Timestamp::MAX)?;
    let error = Schedule::parse(schedule).err()?;
    Some(Command::Parked { job: job.clone(), error })
}
