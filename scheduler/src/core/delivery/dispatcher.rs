//! The leader's state machine that decides which job is delivered when, and on which stream.
//!
//! Jobs are grouped by *audience*: the app or actor type that receives them. A job is in one place at a time. Normally
//! it waits in its audience's [queue](super::job_queues) until it is due and a stream is available, or at a concurrency
//! [limit](super::limiter), or it is in flight on a stream. After the result, it *rests* until the log contains its
//! next state. A job is in flight twice only if a replica did not report an earlier delivery in time.
//!
//! A replica that briefly lost its quorum may lead again in the same term. Raft then still commits the results that it
//! proposed before, perhaps while their jobs are in flight again. The next delivery then waits for the current one.
//!
//! Only the earliest jobs of audiences with a stream are in memory, up to a size called the *window*. The others are
//! [read](windows) from disk later. Jobs in flight or at a limit are [stubs](Job::stub), without large content.

mod deliveries;
mod invariants;
mod windows;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use super::event::{Command, Event};
use super::job_queues::{JobQueues, Queue};
use super::limiter::{LimitKey, LimitState, Limiter};
use super::streams::{StreamId, Streams, Watch};
use crate::core::cluster::authority::HostList;
use crate::core::model::job::{Job, Trigger};
use crate::core::model::key::Audience;
use crate::core::model::plan::{Counter, Outcome, Progress};
use crate::core::now::Now;
use crate::core::state::job_view::Portion;
use crate::core::state::jobs::{Change, JobRecord};
use deliveries::{Deliveries, Delivery};
pub use invariants::Violation;
use schedule::Schedule;
use windows::Windows;

/// Maximum number of jobs that one step delivers, so that many due jobs do not delay other events.
pub const MAX_AT_ONCE: usize = 1000;
/// Maximum bytes of jobs that one step delivers; the last job may exceed it. The dispatcher learns only between steps
/// whether the connection to a follower is congested.
pub const SIZE_AT_ONCE: usize = 1 << 20;
/// The default window: how many bytes of jobs the queue of one audience holds in memory. Beyond that, the latest jobs
/// stay on disk. When less than a quarter of the window is left, another quarter is read.
pub const WINDOW: usize = 8 << 20;
/// Memory budget of a namespace, in windows. While its queues together exceed it, each queue is trimmed to a narrow
/// window, and new jobs are queued without content. Reads already use the narrow window above one window less.
const NAMESPACE_WINDOWS: usize = 4;
/// The narrow window is the normal one divided by this number: 8 KiB by default.
const NARROW: usize = 1024;
/// Bounds the number of jobs per actor type that wait for a concurrency key. The bound is the window in bytes divided
/// by this number, about a million by default. Above it, no more jobs of that type are read. Above twice the bound,
/// further jobs are evicted and read from disk later.
const LIMITED_SHARE: usize = 8;
/// Maximum number of deliveries in flight per audience. A namespace may have twice as many in total.
pub const MAX_UNDER_WAY: usize = 50_000;
/// Number of deliveries in flight that each audience is allowed even while its namespace is at its limit.
const ALWAYS_UNDER_WAY: usize = 16;
/// Maximum bytes of the jobs that a new leader holds back (see `Dispatcher::held`). While it is reached, the queues are
/// not refilled from disk.
const MAX_HELD: usize = 32 << 20;
/// Idle timeout of `dapr scheduler import`. An import counts as finished after this long without a write.
pub const IMPORT_PAUSE: Duration = Duration::from_secs(10);

/// The delivery state of the leader. A new one is created for each leadership.
#[derive(Debug)]
pub struct Dispatcher {
    windows: Windows,
    /// The size of a window in bytes; see [`WINDOW`].
    window: usize,
    /// Audiences whose next read from disk is postponed until `held_size` is below `MAX_HELD`.
    postponed: BTreeSet<Audience>,
    /// Deliveries whose result has been proposed, but not yet applied from the log.
    resting: HashSet<Trigger>,
    /// While an import runs: the uptime at which it counts as finished, and the audiences whose deliveries wait for
    /// that.
    import: Option<(Duration, BTreeSet<Audience>)>,
    /// How long to wait for an unreachable replica to return before its deliveries are repeated on other streams.
    hold: Duration,
    queues: JobQueues,
    /// Due jobs that are held back until `release`, because an earlier leader may have delivered them on streams that
    /// have not been reported yet.
    held: Queue,
    /// Total size of the jobs in `held`, in bytes.
    held_size: usize,
    /// The uptime at which a new leader stops waiting for stream reports. Then the jobs in `held` are released, and
    /// jobs with a concurrency limit may start.
    release: Duration,
    /// Deliveries that need not be held back before `release`. They became possible only during this leadership, so no
    /// other leader can have made them.
    fresh: BTreeSet<Trigger>,
    limiter: Limiter,
    streams: Streams,
    /// Audiences that wait because all their streams are on congested replicas.
    blocked: BTreeSet<Audience>,
    deliveries: Deliveries,
    /// The limit of deliveries in flight per audience; see [`MAX_UNDER_WAY`].
    most_under_way: usize,
    /// Audiences that wait because too many deliveries are in flight, by namespace.
    crowded: HashMap<Arc<str>, BTreeSet<Audience>>,
    /// The streams of unreachable replicas, each with the uptime from which it counts as closed.
    losses: BTreeSet<(Duration, StreamId)>,
    /// The wall clock at the last step.
    clock: Timestamp,
    commands: Vec<Command>,
}

impl Dispatcher {
    /// Starts a leadership. The streams of an unreachable replica count as closed after `hold`.
    pub fn new(now: Now, hold: Duration) -> Self {
        Self {
            windows: Windows::default(),
            window: WINDOW,
            postponed: BTreeSet::new(),
            resting: HashSet::new(),
            import: None,
            hold,
            queues: JobQueues::default(),
            held: Queue::new(),
            held_size: 0,
            release: now.uptime + hold,
            fresh: BTreeSet::new(),
            limiter: Limiter::closed(),
            streams: Streams::default(),
            blocked: BTreeSet::new(),
            deliveries: Deliveries::default(),
            most_under_way: MAX_UNDER_WAY,
            crowded: HashMap::new(),
            losses: BTreeSet::new(),
            clock: now.clock,
            commands: Vec::new(),
        }
    }

    /// Sets how long after `now` this new leader waits for stream reports. Until then it holds back jobs that an
    /// earlier leader may have delivered.
    #[must_use]
    pub fn released_after(mut self, now: Now, hold: Duration) -> Self {
        self.release = now.uptime + hold;
        self
    }

    /// Overrides the window: the bytes of jobs that are queued in memory per audience.
    #[must_use]
    pub fn with_window(self, window: usize) -> Self {
        Self { window, ..self }
    }

    /// Overrides the maximum number of deliveries in flight per audience.
    #[must_use]
    pub fn with_most_under_way(self, most_under_way: usize) -> Self {
        Self { most_under_way, ..self }
    }

    /// Updates the list of replicas. It says which hash places the actors of each namespace, and so which sidecar
    /// should get a reminder.
    pub fn set_host_list(&mut self, list: HostList) {
        self.streams.set_list(list);
    }

    /// Filters `audiences` down to those without any stream. Returns `None` while a new leader still waits for stream
    /// reports.
    pub fn unserved(&self, mut audiences: Vec<Audience>) -> Option<Vec<Audience>> {
        audiences.retain(|audience| !self.windows.is_open(audience));
        (!self.limiter.is_closed()).then_some(audiences)
    }

    /// Handles an event, then delivers due jobs.
    pub fn step(&mut self, now: Now, event: Event) -> Vec<Command> {
        self.clock = now.clock;
        self.handle(now.uptime, event);
        self.end_holds(now.uptime);
        while let Some(audience) = self.windows.next_due(self.clock) {
            self.plan_read(&audience);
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
            Event::Importing => self.import.get_or_insert_default().0 = now + IMPORT_PAUSE,
            Event::Changed(changes) => changes.into_iter().for_each(|change| self.apply(change)),
            Event::Opened { stream, watch, is_paused, under_way, outdated } => {
                self.open(stream, &watch, under_way, &outdated);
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

    /// Queues the jobs that were read from disk, without duplicating those that the dispatcher already has.
    fn load(&mut self, portion: Portion) {
        let audience = portion.read.audience.clone();
        self.commands.extend(portion.parked.iter().filter_map(parked));
        for job in self.windows.received(portion).into_values() {
            if self.windows.includes(&job, self.clock) {
                self.remove_waiting(&job);
                self.enqueue(job);
            }
        }
        self.trim(&audience);
    }

    /// Adds a stored job to its queue, unless it is in flight or its result is being replicated.
    fn enqueue(&mut self, job: Arc<Job>) {
        if !self.deliveries.has(&job.trigger()) && !self.resting.contains(&job.trigger()) {
            let size = self.queues.size_of_namespace(&job.spec.target.audience.namespace) + job.spec.inline_size();
            self.queues.insert(if size / NAMESPACE_WINDOWS > self.window { job.stub() } else { job });
        }
    }

    /// The window of an audience in bytes. It is the narrow one while the queues of its namespace together exceed
    /// `windows` normal windows.
    fn window_of(&self, audience: &Audience, windows: usize) -> usize {
        let is_narrow = self.queues.size_of_namespace(&audience.namespace) / windows > self.window;
        if is_narrow { (self.window / NARROW).max(4) } else { self.window }
    }

    /// Evicts the latest jobs from a queue that exceeds its window, and requests a read if the queue has run low.
    fn trim(&mut self, audience: &Audience) {
        while let Some(job) = self.queues.take_excess(audience, self.window_of(audience, NAMESPACE_WINDOWS)) {
            self.windows.evict(&job);
            // The limiter may have admitted this job, and then has room for another one.
            self.admit_next(&LimitKey::of_job(&job));
        }
        self.plan_read(audience);
    }

    /// Requests the next jobs of an audience from disk, now or with a timer. That is needed if its queue has run low,
    /// or if an unread job comes before all queued ones.
    fn plan_read(&mut self, audience: &Audience) {
        let Some(unread) = self.windows.unread(audience) else { return };
        let most = self.window_of(audience, NAMESPACE_WINDOWS - 1) / 4;
        if self.queues.size(audience) >= most && self.queues.first(audience).is_some_and(|job| job.trigger() < unread) {
            return;
        }
        if self.limiter.size(audience) > self.window / LIMITED_SHARE {
            return;
        }
        if self.held_size >= MAX_HELD {
            self.postponed.insert(audience.clone());
        } else {
            self.commands.extend(self.windows.plan(audience, self.clock, most).map(Command::Read));
        }
    }

    /// How long to wait for an event before the next [`Event::Tick`]. It is zero if there is more to deliver.
    pub fn pause(&self, now: Now) -> Option<Duration> {
        let due = self.queues.next_at().into_iter().chain(self.windows.next_at()).min();
        let due = due.map(|due| Duration::try_from(due.duration_since(now.clock)).unwrap_or_default());
        let release = (!self.held.is_empty() || self.limiter.is_closed()).then_some(self.release);
        let loss = self.losses.first().map(|(until, _)| *until);
        let import = self.import.as_ref().map(|(end, _)| *end);
        let limit = release.into_iter().chain(loss).chain(import).min().map(|limit| limit.saturating_sub(now.uptime));
        due.into_iter().chain(limit).min()
    }

    /// Number of deliveries in flight, that is, without a result.
    pub fn under_way(&self) -> usize {
        self.deliveries.count()
    }

    /// The states of all concurrency limits.
    pub fn limits(&self) -> Vec<LimitState> {
        self.limiter.states(|audience| self.queues.count_due(audience, self.clock))
    }

    fn lose_replica(&mut self, replica: u64, now: Duration) {
        let until = now + self.hold;
        self.losses.extend(self.streams.lose(replica, until).into_iter().map(|stream| (until, stream)));
    }

    /// Ends the waits that have expired: the hold of a new leader, the wait for an import, and the hold on the streams
    /// of unreachable replicas. Also resumes postponed reads.
    fn end_holds(&mut self, now: Duration) {
        if self.release <= now {
            for limit in self.limiter.open() {
                self.admit_next(&limit);
            }
            self.fresh.clear();
            for _ in 0..MAX_AT_ONCE {
                let Some((_, job)) = self.held.pop_first() else { break };
                self.held_size -= job.spec.inline_size();
                let audience = job.spec.target.audience.clone();
                self.queues.insert(job);
                self.trim(&audience);
            }
        }
        if self.held_size < MAX_HELD {
            for audience in mem::take(&mut self.postponed) {
                self.plan_read(&audience);
            }
        }
        for audience in self.import.take_if(|(end, _)| *end <= now).into_iter().flat_map(|(_, waiting)| waiting) {
            self.queues.wake(&audience);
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
            self.plan_read(&audience);
        }
    }

    /// Delivers the first job of an audience if it is due, and returns its size in bytes. Returns `None` if nothing was
    /// delivered. A queue that lacks a stream, or is at the limit of its actor type, is woken again when that changes.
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
        let (own, all) = self.deliveries.count_of(audience);
        if own >= self.most_under_way || (all >= 2 * self.most_under_way && own >= ALWAYS_UNDER_WAY) {
            self.crowded.entry(audience.namespace.clone()).or_default().insert(audience.clone());
            return None;
        }
        if let Some((_, waiting)) = &mut self.import
            && self.queues.first(audience).is_some_and(|job| awaits_counter(job))
        {
            waiting.insert(audience.clone());
            return None;
        }
        let job = self.queues.take_due(audience, self.clock)?;
        // Hold back even a job that has only just become due: the clock of the previous leader may have been ahead.
        if self.limiter.is_closed() && !self.fresh.contains(&job.trigger()) {
            self.held_size += job.spec.inline_size();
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
            if self.limiter.size(audience) / 2 <= self.window / LIMITED_SHARE {
                self.limiter.hold_back(&job);
            } else {
                self.windows.evict(&job);
            }
            return None;
        }
        let size = job.inline_size();
        let stream = self.streams.take_turn(&job.spec.target, stream);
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
        self.wake_crowded(&job.spec.target.audience);
        (!is_stale).then_some(job)
    }

    /// Wakes queues that were at the limit of deliveries in flight, after a delivery of `audience` has ended. Its own
    /// queue is woken at once. The others of its namespace wait until the namespace is down to 90 % of its limit.
    fn wake_crowded(&mut self, audience: &Audience) {
        let Some(crowded) = self.crowded.get_mut(&audience.namespace) else { return };
        let has_room = self.deliveries.count_of(audience).1 <= self.most_under_way / 5 * 9;
        let woken = if has_room { mem::take(crowded) } else { crowded.take(audience).into_iter().collect() };
        if crowded.is_empty() {
            self.crowded.remove(&audience.namespace);
        }
        for audience in &woken {
            self.queues.wake(audience);
        }
    }

    /// Moves the first job that waits at `limit` back to its queue, if the limit has room. Jobs are admitted one at a
    /// time: delivering that job admits the next one if there is still room.
    fn admit_next(&mut self, limit: &LimitKey) {
        if let Some(job) = self.limiter.next(limit) {
            self.queues.insert(job);
        }
        self.commands.extend(self.limiter.plan_read(limit).map(Command::Read));
        self.queues.wake(&limit.audience);
    }

    /// Ends deliveries that will get no result, and queues their jobs again unless they have changed since.
    fn take_back<'a>(&mut self, triggers: impl IntoIterator<Item = &'a Trigger>) {
        for trigger in triggers {
            if let Some(job) = self.finish(trigger) {
                let audience = job.spec.target.audience.clone();
                self.insert_fresh(job);
                self.trim(&audience);
            }
        }
    }

    /// Ends a delivery with its result, and proposes the record that moves the job to its next tick or retry, or
    /// deletes it. Nothing is proposed if the job has changed since it was delivered.
    fn settle(&mut self, trigger: &Trigger, outcome: Outcome) {
        let Some(job) = self.finish(trigger) else { return };
        let suspended = Progress::parked(job.progress.counter.next(job.progress.tick));
        let progress = job.spec.plan.settle(&job.progress, outcome, self.clock).unwrap_or(Some(suspended));
        if outcome == Outcome::Failed && progress.is_none_or(|next| next.counter.attempts == 0) {
            self.commands.push(Command::GaveUp { job: job.clone(), was_last: progress.is_none() });
        }
        self.resting.insert(*trigger);
        let rewritten = if progress.is_some() { job.inline_size() } else { 0 };
        let record = JobRecord::Settle { key: job.spec.key.clone(), trigger: *trigger, progress };
        self.commands.push(Command::Propose(record, rewritten));
    }

    fn apply(&mut self, Change { before, after }: Change) {
        // An import may write the progress that a job already has. Nothing changes then.
        if let (Some(before), Some(after)) = (&before, &after)
            && before.trigger() == after.trigger()
            && !self.resting.contains(&after.trigger())
        {
            return;
        }
        let waited = before.filter(|job| self.forget(job)).map(|job| job.version);
        let Some(job) = after else { return };
        self.commands.extend(parked(&job));
        // If this version of the job was still waiting here, its result comes from an earlier leadership. Another
        // leader may since have delivered it again, on a stream that was not reported yet, so it is not fresh.
        if self.limiter.is_closed() && waited != Some(job.version) {
            self.fresh.insert(job.trigger());
        }
        let audience = job.spec.target.audience.clone();
        if self.windows.includes(&job, self.clock) {
            self.enqueue(job);
        }
        self.trim(&audience);
    }

    /// Queues a job that is known not to be in flight anywhere, so that a new leader need not hold it back.
    fn insert_fresh(&mut self, job: Arc<Job>) {
        if self.limiter.is_closed() {
            self.fresh.insert(job.trigger());
        }
        self.queues.insert(job);
    }

    /// Forgets the previous state of a job that has changed in the log. Returns true if the job was waiting, in memory
    /// or on disk, and false if it was in flight or had a result.
    fn forget(&mut self, job: &Job) -> bool {
        self.windows.forget(job);
        let (has_result, is_under_way) =
            (self.resting.remove(&job.trigger()), self.deliveries.set_stale(&job.trigger()));
        let waited = !has_result && !is_under_way;
        if waited {
            self.remove_waiting(job);
        }
        waited
    }

    /// Removes a job from wherever it waits.
    fn remove_waiting(&mut self, job: &Job) {
        if let Some(held) = self.held.remove(&job.trigger()) {
            self.held_size -= held.spec.inline_size();
        } else if self.limiter.remove(job) {
            self.commands.extend(self.limiter.plan_read(&LimitKey::of_job(job)).map(Command::Read));
            self.plan_read(&job.spec.target.audience);
        } else if !self.deliveries.remove_next(job) && self.queues.remove(job) {
            // The limiter may have admitted this job, and then has room for another one.
            self.admit_next(&LimitKey::of_job(job));
            self.plan_read(&job.spec.target.audience);
        }
    }

    fn open(&mut self, stream: StreamId, watch: &Arc<Watch>, under_way: Vec<Arc<Job>>, outdated: &BTreeSet<Trigger>) {
        watch.audiences.iter().for_each(|audience| self.windows.open(audience));
        let known = self.streams.open(stream, watch);
        self.limiter.add_limits(watch);
        let (mut unconfirmed, mut former) = (BTreeSet::new(), Arc::default());
        if let Some(known) = known {
            self.remove_limits(&known.watch);
            (unconfirmed, former) = (known.under_way, known.watch);
        }
        for job in under_way {
            if unconfirmed.remove(&job.trigger()) {
                self.streams.add_delivery(stream, job.trigger());
            } else if !self.deliveries.has(&job.trigger()) {
                // An earlier leader delivered the job.
                self.remove_waiting(&job);
                let is_stale = outdated.contains(&job.trigger()) || self.resting.contains(&job.trigger());
                self.start(Delivery { job, stream, is_stale });
            }
        }
        // Deliveries that the replica has not reported never reached the stream.
        self.take_back(&unconfirmed);
        self.close_windows(&former);
        watch.audiences.iter().for_each(|audience| self.plan_read(audience));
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
        self.close_windows(&stream.watch);
    }

    /// Removes an ended stream from the windows of its audiences. An audience that has no stream left drops its jobs
    /// from memory.
    fn close_windows(&mut self, watch: &Watch) {
        for audience in &watch.audiences {
            if self.windows.close(audience) {
                self.queues.clear(audience);
                self.limiter.clear(audience);
            }
        }
    }

    fn remove_limits(&mut self, watch: &Watch) {
        self.limiter.remove_limits(watch);
        for limit in &watch.limits {
            self.admit_next(&limit.into());
        }
    }
}

/// Whether the job looks like an imported one whose counter of finished ticks may still arrive. An import marks such a
/// job by making it due later than its tick.
fn awaits_counter(job: &Job) -> bool {
    let Progress { counter, tick, due } = job.progress;
    counter == Counter::default() && due > tick
}

/// Returns the command that reports a *parked* job: one that is stored but never delivered, because its schedule cannot
/// be parsed. Returns `None` for other jobs.
fn parked(job: &Arc<Job>) -> Option<Command> {
    let schedule = job.spec.plan.request.schedule.as_ref().filter(|_| job.progress.due == Timestamp::MAX)?;
    let error = Schedule::parse(schedule).err()?;
    Some(Command::Parked { job: job.clone(), error })
}
