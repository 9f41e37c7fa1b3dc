//! Enforces the concurrency limits that sidecars declare. Each reminder in flight counts against its actor type, and
//! against its concurrency key, which is the name of its workflow or activity.
//!
//! While an actor type is at its limit, its jobs stay in their [queue](super::job_queues). A job whose concurrency key
//! is at its limit waits here instead, so that it does not block jobs with other keys. The first waiting jobs are kept
//! as stubs, without large content. For the rest, only their ids (triggers) are kept, and the jobs are read from disk
//! again when they near the front.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::{iter, mem};

use jiff::Timestamp;

use super::job_queues::Queue;
use super::streams::{Limit, Watch};
use crate::core::model::job::{Job, Spec, Trigger};
use crate::core::model::key::{Destination, Recipients};
use crate::core::state::job_view::{Limited, Portion, Read};
use crate::core::state::sizes::subtract;

/// Maximum number of jobs per limit that wait in memory as stubs. More are read from disk when half of them have
/// started.
const HEAD: usize = 64;

/// Identifies a limit. It covers all reminders of an actor type, or only those with one concurrency key.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(in crate::core) struct LimitKey {
    pub destination: Destination,
    pub concurrency_key: Option<Arc<str>>,
}

impl LimitKey {
    pub fn of_type(destination: &Destination) -> Self {
        Self { destination: destination.clone(), concurrency_key: None }
    }

    /// The limit of a job's concurrency key. Without one, it is the limit of the actor type.
    pub fn of_job(job: &Job) -> Self {
        Self { destination: job.spec.target.destination.clone(), concurrency_key: job.spec.concurrency_key.clone() }
    }

    /// The limits that a job counts against: that of its actor type, and that of its concurrency key if it has one.
    /// Jobs of apps count against none.
    pub fn all(spec: &Spec) -> impl Iterator<Item = Self> {
        let destination = spec.target.destination.clone();
        let count = if matches!(destination.recipients, Recipients::ActorType(_)) { 2 } else { 0 };
        let keys = iter::once(None).chain(spec.concurrency_key.clone().map(Some));
        keys.take(count).map(move |concurrency_key| Self { destination: destination.clone(), concurrency_key })
    }
}

impl From<&Limit> for LimitKey {
    fn from(Limit { destination, concurrency_key, max: _ }: &Limit) -> Self {
        Self { destination: destination.clone(), concurrency_key: concurrency_key.clone() }
    }
}

/// The declared values of one limit, its deliveries in flight, and the jobs that wait for it.
#[derive(Debug, Default)]
struct Usage {
    /// Each declared value of the limit, with the number of streams that declare it. Sidecars differ while a limit is
    /// being changed, and then the lowest value applies.
    limits: BTreeMap<u32, usize>,
    in_flight: usize,
    waiting: Queue,
    /// The triggers of further waiting jobs, which come after those in `waiting`.
    overflow: BTreeSet<Trigger>,
    is_reading: bool,
    /// When a delivery last ended while the limit was reached. A job that was due before then counts as throttled.
    full_until: Option<Timestamp>,
    throttled: u64,
}

impl Usage {
    fn count_waiting(&self) -> usize {
        self.waiting.len() + self.overflow.len()
    }

    fn is_full(&self) -> bool {
        self.limits.first_key_value().is_some_and(|(max, _)| self.in_flight >= *max as usize)
    }
}

/// The state of a concurrency limit, for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitState {
    /// The actor type, or `TYPE:KEY` for the limit of a concurrency key.
    pub name: String,
    /// Number of deliveries in flight that count against the limit.
    pub in_flight: usize,
    /// Number of due jobs that wait because of the limit. For an actor type, only the jobs in memory are counted.
    pub waiting: usize,
    /// Number of deliveries so far that had to wait.
    pub throttled: u64,
}

#[derive(Debug, Default)]
pub(in crate::core) struct Limiter {
    usage: BTreeMap<LimitKey, Usage>,
    /// Number of jobs that wait here, for each actor type.
    sizes: HashMap<Destination, usize>,
    /// While set, no job with a limit may start, because a new leader does not know yet how many are in flight.
    is_closed: bool,
}

impl Limiter {
    /// Creates a limiter that lets no job with a limit start until [`Self::open`] is called.
    pub fn closed() -> Self {
        Self { is_closed: true, ..Self::default() }
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Lets jobs with a limit start. Returns all known limits, so that the caller can admit their waiting jobs, or none
    /// if the limiter was already open.
    pub fn open(&mut self) -> Vec<LimitKey> {
        if mem::take(&mut self.is_closed) { self.usage.keys().cloned().collect() } else { Vec::new() }
    }

    /// Adds the limits of a stream.
    pub fn add_limits(&mut self, watch: &Watch) {
        for limit in &watch.limits {
            *self.usage.entry(limit.into()).or_default().limits.entry(limit.max).or_default() += 1;
        }
    }

    /// Removes the limits that a stream has declared. Call [`Self::next`] afterwards, because waiting jobs may now
    /// start.
    pub fn remove_limits(&mut self, watch: &Watch) {
        for limit in &watch.limits {
            let key = LimitKey::from(limit);
            let Some(usage) = self.usage.get_mut(&key) else { continue };
            let streams = usage.limits.entry(limit.max).or_default();
            *streams = streams.saturating_sub(1);
            usage.limits.retain(|_, streams| *streams > 0);
            self.tidy(&key);
        }
    }

    pub fn has_room(&self, key: &LimitKey) -> bool {
        self.usage.get(key).is_none_or(|usage| usage.limits.is_empty() || !(self.is_closed || usage.is_full()))
    }

    /// Counts a delivery that starts.
    pub fn start(&mut self, job: &Job) {
        for key in LimitKey::all(&job.spec) {
            let usage = self.usage.entry(key).or_default();
            usage.in_flight += 1;
            usage.throttled += u64::from(usage.full_until.is_some_and(|until| job.progress.due < until));
        }
    }

    /// Stops counting a delivery.
    pub fn finish(&mut self, spec: &Spec, now: Timestamp) {
        for key in LimitKey::all(spec) {
            if let Some(usage) = self.usage.get_mut(&key) {
                if usage.is_full() {
                    usage.full_until = Some(now);
                }
                usage.in_flight -= 1;
            }
            self.tidy(&key);
        }
    }

    /// Keeps a job whose concurrency key has reached its limit.
    pub fn hold_back(&mut self, job: &Arc<Job>) {
        *self.sizes.entry(job.spec.target.destination.clone()).or_default() += 1;
        let Usage { waiting, overflow, .. } = self.usage.entry(LimitKey::of_job(job)).or_default();
        if overflow.first().is_some_and(|first| *first < job.trigger()) {
            overflow.insert(job.trigger());
            return;
        }
        waiting.insert(job.trigger(), job.stub());
        if waiting.len() > HEAD {
            overflow.extend(waiting.pop_last().map(|(last, _)| last));
        }
    }

    /// Returns a request to read the next waiting jobs of a limit from disk, if at most half of `HEAD` are left in
    /// memory and no read is in progress.
    pub fn plan_read(&mut self, key: &LimitKey) -> Option<Read> {
        let usage = self.usage.get_mut(key).filter(|usage| !usage.is_reading && usage.waiting.len() <= HEAD / 2)?;
        let from = *usage.overflow.first()?;
        usage.is_reading = true;
        let triggers = usage.overflow.iter().take(HEAD - usage.waiting.len()).copied().collect();
        let only = Some(Limited { concurrency_key: key.concurrency_key.clone(), triggers });
        Some(Read {
            destination: key.destination.clone(),
            number: 0,
            from,
            until: Timestamp::MAX,
            max: usize::MAX,
            only,
        })
    }

    /// Takes the result of a read from [`Self::plan_read`]. Returns the limit that the read was for.
    pub fn received(&mut self, Portion { read, jobs, .. }: Portion) -> Option<LimitKey> {
        let key = LimitKey { destination: read.destination, concurrency_key: read.only?.concurrency_key };
        let usage = self.usage.get_mut(&key)?;
        usage.is_reading = false;
        // Jobs that have changed meanwhile are no longer in `overflow`, and are skipped.
        for job in jobs.into_iter().filter(|job| usage.overflow.remove(&job.trigger())) {
            usage.waiting.insert(job.trigger(), job);
        }
        Some(key)
    }

    /// Number of jobs of an actor type that wait for one of its concurrency keys.
    pub fn size(&self, destination: &Destination) -> usize {
        self.sizes.get(destination).copied().unwrap_or_default()
    }

    /// Removes a waiting job. Returns whether there was one.
    pub fn remove(&mut self, job: &Job) -> bool {
        let key = LimitKey::of_job(job);
        let Some(usage) = self.usage.get_mut(&key) else { return false };
        if usage.waiting.remove(&job.trigger()).is_none() && !usage.overflow.remove(&job.trigger()) {
            return false;
        }
        subtract(&mut self.sizes, &key.destination, 1);
        self.tidy(&key);
        true
    }

    /// Removes all waiting jobs of a destination.
    pub fn clear(&mut self, destination: &Destination) {
        self.sizes.remove(destination);
        let own = self
            .usage
            .range_mut(LimitKey::of_type(destination)..)
            .take_while(|(key, _)| key.destination == *destination);
        let clear = |(key, usage): (&LimitKey, &mut Usage)| {
            usage.waiting.clear();
            usage.overflow.clear();
            key.clone()
        };
        for key in own.map(clear).collect::<Vec<_>>() {
            self.tidy(&key);
        }
    }

    /// Removes and returns the first job that waits for a limit, if the limit has room.
    pub fn next(&mut self, key: &LimitKey) -> Option<Arc<Job>> {
        if !self.has_room(key) {
            return None;
        }
        let (_, job) = self.usage.get_mut(key)?.waiting.pop_first()?;
        subtract(&mut self.sizes, &key.destination, 1);
        self.tidy(key);
        Some(job)
    }

    fn tidy(&mut self, key: &LimitKey) {
        let is_unused = |usage: &Usage| usage.in_flight == 0 && usage.limits.is_empty() && usage.count_waiting() == 0;
        if self.usage.get(key).is_some_and(is_unused) {
            self.usage.remove(key);
        }
    }

    /// Returns the state of each declared limit. `due` must return the number of due jobs in the queue of an actor
    /// type.
    pub fn states(&self, due: impl Fn(&Destination) -> usize) -> Vec<LimitState> {
        let limited = self.usage.iter().filter(|(_, usage)| !usage.limits.is_empty());
        let state = |(LimitKey { destination, concurrency_key }, usage): (&LimitKey, &Usage)| {
            let (Recipients::ActorType(kind) | Recipients::App(kind)) = &destination.recipients;
            let Usage { in_flight, throttled, .. } = *usage;
            let (name, waiting) = match concurrency_key {
                Some(key) => (format!("{kind}:{key}"), usage.count_waiting()),
                None => (kind.to_string(), if usage.is_full() { due(destination) } else { 0 }),
            };
            LimitState { name, in_flight, waiting, throttled }
        };
        limited.map(state).collect()
    }

    pub fn waiting(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.usage.values().flat_map(|usage| usage.waiting.values())
    }

    /// Limits that have room although jobs wait for them, with the first of these jobs.
    pub fn with_room(&self) -> impl Iterator<Item = (&LimitKey, &Trigger)> {
        let with_room = self.usage.iter().filter(|(key, _)| self.has_room(key));
        with_room.filter_map(|(key, usage)| Some((key, usage.waiting.first_key_value()?.0)))
    }

    /// How many deliveries each limit counts.
    pub fn counts(&self) -> HashMap<LimitKey, usize> {
        let counts = self.usage.iter().map(|(key, usage)| (key.clone(), usage.in_flight));
        counts.filter(|(_, in_flight)| *in_flight > 0).collect()
    }
}
