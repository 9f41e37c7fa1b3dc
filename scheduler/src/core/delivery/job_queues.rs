//! The leader's queues of jobs that wait for their due time, for a stream, or for the concurrency limit of their actor
//! type.
//!
//! Each destination (an app or actor type) has its own queue. A queue is *ready* when the dispatcher should look at it:
//! its first job is due, or a stream or limit that it may be waiting for has changed. Ready queues are served round
//! robin by namespace, so an app or namespace with many due jobs delays others by only one delivery at a time.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use jiff::Timestamp;

use super::fair_queue::FairQueue;
use crate::core::model::job::{Job, Trigger, Version};
use crate::core::model::key::Destination;
use crate::core::state::sizes::subtract;

/// Jobs by their next delivery, the earliest first.
pub(in crate::core) type Queue = BTreeMap<Trigger, Arc<Job>>;

#[derive(Debug, Default)]
struct DestinationQueue {
    jobs: Queue,
    /// Total size of `jobs`, in bytes.
    size: usize,
    /// When this queue becomes ready, which is also its key in `JobQueues::timers`.
    timer: Option<Timestamp>,
    is_ready: bool,
}

impl DestinationQueue {
    fn remove(&mut self, trigger: &Trigger, sizes: &mut HashMap<Arc<str>, usize>) -> Option<Arc<Job>> {
        let job = self.jobs.remove(trigger)?;
        self.size -= job.spec.inline_size();
        subtract(sizes, &job.spec.target.destination.namespace, job.spec.inline_size());
        Some(job)
    }
}

#[derive(Debug, Default)]
pub(in crate::core) struct JobQueues {
    queues: HashMap<Destination, DestinationQueue>,
    /// Total size of the queued jobs of each namespace, in bytes.
    sizes: HashMap<Arc<str>, usize>,
    /// When queues become ready.
    timers: BTreeSet<(Timestamp, Destination)>,
    /// Destinations of the ready queues, by namespace.
    ready: FairQueue<Destination>,
}

impl JobQueues {
    pub fn insert(&mut self, job: Arc<Job>) {
        let (destination, due) = (job.spec.target.destination.clone(), job.progress.due);
        let queue = self.queues.entry(destination.clone()).or_default();
        queue.remove(&job.trigger(), &mut self.sizes);
        queue.size += job.spec.inline_size();
        *self.sizes.entry(destination.namespace.clone()).or_default() += job.spec.inline_size();
        queue.jobs.insert(job.trigger(), job);
        self.wake_at(&destination, due);
    }

    /// Removes a job, and returns whether it was here.
    pub fn remove(&mut self, job: &Job) -> bool {
        let destination = &job.spec.target.destination;
        let queue = self.queues.get_mut(destination);
        let was_here = queue.is_some_and(|queue| queue.remove(&job.trigger(), &mut self.sizes).is_some());
        self.tidy(destination);
        was_here
    }

    /// Removes all jobs of a destination.
    pub fn clear(&mut self, destination: &Destination) {
        if let Some(queue) = self.queues.get_mut(destination) {
            subtract(&mut self.sizes, &destination.namespace, queue.size);
            (queue.jobs, queue.size) = (Queue::new(), 0);
        }
        self.tidy(destination);
    }

    /// Removes and returns the latest job of a queue, if the remaining jobs still add up to at least `max` bytes.
    pub fn take_excess(&mut self, destination: &Destination, max: usize) -> Option<Arc<Job>> {
        let queue = self.queues.get_mut(destination).filter(|queue| queue.size > max)?;
        let last = queue.jobs.last_key_value().filter(|(_, job)| queue.size - job.spec.inline_size() >= max);
        queue.remove(&last.map(|(last, _)| *last)?, &mut self.sizes)
    }

    pub fn first(&self, destination: &Destination) -> Option<&Arc<Job>> {
        Some(self.queues.get(destination)?.jobs.first_key_value()?.1)
    }

    /// Size of the jobs of a destination in bytes.
    pub fn size(&self, destination: &Destination) -> usize {
        self.queues.get(destination).map_or(0, |queue| queue.size)
    }

    /// Size of the jobs of a namespace in bytes.
    pub fn size_of_namespace(&self, namespace: &str) -> usize {
        self.sizes.get(namespace).copied().unwrap_or_default()
    }

    /// Makes a queue ready at `due`, unless it becomes ready earlier.
    fn wake_at(&mut self, destination: &Destination, due: Timestamp) {
        let Some(queue) = self.queues.get_mut(destination) else { return };
        if queue.is_ready || queue.timer.is_some_and(|at| at <= due) {
            return;
        }
        if let Some(at) = queue.timer.replace(due) {
            self.timers.remove(&(at, destination.clone()));
        }
        self.timers.insert((due, destination.clone()));
    }

    /// Marks a queue as ready now, for example because a stream or a limit has become available.
    pub fn wake(&mut self, destination: &Destination) {
        let Some(queue) = self.queues.get_mut(destination) else { return };
        if !mem::replace(&mut queue.is_ready, true) {
            self.ready.push(&destination.namespace, 1, destination.clone());
        }
    }

    /// Returns the destination of the next ready queue, and clears its ready mark. The caller must then call
    /// `take_due`, or [`Self::wake`] once the obstacle is gone, for the queue to become ready again.
    pub fn next(&mut self, now: Timestamp) -> Option<Destination> {
        while self.timers.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, destination)) = self.timers.pop_first()
        {
            if let Some(queue) = self.queues.get_mut(&destination) {
                queue.timer = None;
            }
            self.wake(&destination);
        }
        let destination = self.ready.pop()?;
        if let Some(queue) = self.queues.get_mut(&destination) {
            queue.is_ready = false;
        }
        self.tidy(&destination);
        Some(destination)
    }

    /// Takes the first job of a queue if it is due, and plans when the queue is ready again.
    pub fn take_due(&mut self, destination: &Destination, now: Timestamp) -> Option<Arc<Job>> {
        let queue = self.queues.get_mut(destination)?;
        let first = queue.jobs.first_key_value().map(|(first, _)| *first);
        let due = first.filter(|first| first.due <= now).and_then(|first| queue.remove(&first, &mut self.sizes));
        match queue.jobs.first_key_value().map(|(next, _)| next.due) {
            Some(next) if next <= now => self.wake(destination),
            Some(next) => self.wake_at(destination, next),
            None => self.tidy(destination),
        }
        due
    }

    /// Removes the destination's queue if it is empty. A ready queue is removed only when [`Self::next`] returns it.
    fn tidy(&mut self, destination: &Destination) {
        let is_over = |queue: &DestinationQueue| queue.jobs.is_empty() && !queue.is_ready;
        if self.queues.get(destination).is_some_and(is_over)
            && let Some(DestinationQueue { timer: Some(at), .. }) = self.queues.remove(destination)
        {
            self.timers.remove(&(at, destination.clone()));
        }
    }

    /// When the next queue becomes ready. The time is in the past if one is ready already.
    pub fn next_at(&self) -> Option<Timestamp> {
        if self.ready.is_empty() { self.timers.first().map(|(at, _)| *at) } else { Some(Timestamp::MIN) }
    }

    /// How many jobs of a destination are due.
    pub fn count_due(&self, destination: &Destination, now: Timestamp) -> usize {
        let Some(queue) = self.queues.get(destination) else { return 0 };
        queue.jobs.keys().take_while(|next| next.due <= now).count()
    }

    pub fn jobs(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.queues.values().flat_map(|queue| queue.jobs.values())
    }

    /// Detects a lost wake-up, for the invariant checks. Returns the first job of a queue that is neither ready nor has
    /// a timely timer, although `is_served` says that its destination can receive jobs.
    pub fn forgotten(&self, is_served: impl Fn(&Destination) -> bool) -> Option<Version> {
        self.queues.iter().find_map(|(destination, queue)| {
            let (first, _) = queue.jobs.first_key_value()?;
            let becomes_ready = queue.is_ready || queue.timer.is_some_and(|at| at <= first.due);
            (!becomes_ready && is_served(destination)).then_some(first.version)
        })
    }
}
