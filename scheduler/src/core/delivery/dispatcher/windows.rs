//! Tracks which of the stored jobs the leader has in memory, and when it must read more from disk.
//!
//! Each destination (an app or actor type) with a stream has a *window*: its earliest jobs, in the order in which they
//! are due. The dispatcher has every job before the window's `unread` mark, and may have some later ones.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

use crate::core::delivery::job_queues::Queue;
use crate::core::model::job::{Job, Trigger};
use crate::core::model::key::Destination;
use crate::core::state::job_view::{Portion, Read};

/// Only jobs that are due within this time are loaded into memory.
const HORIZON: SignedDuration = SignedDuration::from_mins(1);
/// A read begins this long before the first unread job is due, provided that the queue has room.
const AHEAD: SignedDuration = SignedDuration::from_secs(15);

/// A read from disk that is in progress, with the changes since it was requested. The read may see the store at any
/// moment after the request, so its result is corrected with these changes.
#[derive(Debug)]
struct Reading {
    number: u64,
    /// Triggers that changes have invalidated. They are dropped from the result.
    gone: HashSet<Trigger>,
    /// Jobs beyond the `unread` mark that were stored meanwhile. They are added to the result.
    came: Queue,
}

#[derive(Debug)]
struct Window {
    /// Number of open streams for the destination.
    streams: usize,
    /// The earliest position at which a job may be on disk only. `None` if all jobs of the destination are in memory.
    unread: Option<Trigger>,
    reading: Option<Reading>,
    /// When the next read is planned, which is also the key of this destination in `Windows::timers`.
    timer: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub struct Windows {
    open: HashMap<Destination, Window>,
    /// When the next jobs of destinations must be read.
    timers: BTreeSet<(Timestamp, Destination)>,
    last_read: u64,
}

fn after(time: Timestamp, duration: SignedDuration) -> Timestamp {
    time.saturating_add(duration).unwrap_or(time)
}

impl Windows {
    /// Counts a new stream of a destination. The first stream opens the window, with all jobs unread.
    pub fn open(&mut self, destination: &Destination) {
        let new = Window { streams: 0, unread: Some(Trigger::FIRST), reading: None, timer: None };
        self.open.entry(destination.clone()).or_insert(new).streams += 1;
    }

    /// Counts a stream that has ended. Returns whether it was the last one.
    pub fn close(&mut self, destination: &Destination) -> bool {
        let Some(window) = self.open.get_mut(destination) else { return false };
        window.streams -= 1;
        if window.streams > 0 {
            return false;
        }
        if let Some(Window { timer: Some(at), .. }) = self.open.remove(destination) {
            self.timers.remove(&(at, destination.clone()));
        }
        true
    }

    /// Whether a destination has a stream.
    pub fn is_open(&self, destination: &Destination) -> bool {
        self.open.contains_key(destination)
    }

    /// The earliest position at which a job of the destination may be on disk only. `None` if all are in memory.
    pub fn unread(&self, destination: &Destination) -> Option<Trigger> {
        self.open.get(destination).map_or(Some(Trigger::FIRST), |window| window.unread)
    }

    /// Notes that this state of a job was replaced in the log, so that a read in progress does not bring it back.
    pub fn forget(&mut self, job: &Job) {
        if let Some(Window { reading: Some(reading), .. }) = self.open.get_mut(&job.spec.target.destination) {
            reading.came.remove(&job.trigger());
            reading.gone.insert(job.trigger());
        }
    }

    /// Decides whether a stored job belongs in the window, and so must be kept in memory. If not, the `unread` mark is
    /// made to cover it, so that it is read later.
    pub fn includes(&mut self, job: &Arc<Job>, now: Timestamp) -> bool {
        let (Some(window), trigger) = (self.open.get_mut(&job.spec.target.destination), job.trigger()) else {
            return false;
        };
        if window.unread.is_some_and(|unread| trigger >= unread) {
            if let Some(reading) = &mut window.reading {
                reading.came.insert(trigger, job.clone());
            }
            return false;
        }
        let is_soon = trigger.due <= after(now, HORIZON);
        if !is_soon {
            window.unread = Some(trigger);
        }
        is_soon
    }

    /// Notes that the dispatcher has dropped a job from memory, so that it is read again later.
    pub fn evict(&mut self, job: &Arc<Job>) {
        let (Some(window), trigger) = (self.open.get_mut(&job.spec.target.destination), job.trigger()) else { return };
        window.unread = Some(window.unread.map_or(trigger, |unread| unread.min(trigger)));
    }

    /// Starts a read of up to `max` bytes for a destination, and returns it. Returns `None` if a read is in progress or
    /// nothing is unread. If it is too early to read, sets a timer instead.
    pub fn plan(&mut self, destination: &Destination, now: Timestamp, max: usize) -> Option<Read> {
        let window = self.open.get_mut(destination).filter(|window| window.reading.is_none())?;
        let from = window.unread?;
        let at = after(from.due, -AHEAD);
        if at > now {
            if window.timer.is_none_or(|known| at < known) {
                if let Some(known) = window.timer.replace(at) {
                    self.timers.remove(&(known, destination.clone()));
                }
                self.timers.insert((at, destination.clone()));
            }
            return None;
        }
        self.last_read += 1;
        window.reading = Some(Reading { number: self.last_read, gone: HashSet::new(), came: Queue::new() });
        Some(Read {
            destination: destination.clone(),
            number: self.last_read,
            from,
            until: after(now, HORIZON),
            max,
            only: None,
        })
    }

    /// Takes the result of a read, and returns its jobs, corrected for the changes since the request. Pass each to
    /// [`Self::includes`]. The result of an obsolete read is ignored.
    pub fn received(&mut self, Portion { read, jobs, next, .. }: Portion) -> Queue {
        let window = self.open.get_mut(&read.destination);
        let Some(Window { unread, reading, .. }) = window else { return Queue::new() };
        let reading = reading.take_if(|reading| reading.number == read.number);
        // If an earlier job was evicted meanwhile, the next read begins there.
        let Some(Reading { gone, mut came, .. }) = reading.filter(|_| *unread == Some(read.from)) else {
            return Queue::new();
        };
        *unread = next;
        came.extend(jobs.into_iter().map(|job| (job.trigger(), job)).filter(|(trigger, _)| !gone.contains(trigger)));
        came
    }

    /// The time of the earliest timer, from which [`Self::next_due`] returns a destination.
    pub fn next_at(&self) -> Option<Timestamp> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Removes the earliest timer if it has expired, and returns the destination for which a read may now be due.
    pub fn next_due(&mut self, now: Timestamp) -> Option<Destination> {
        self.next_at().filter(|at| *at <= now)?;
        let (_, destination) = self.timers.pop_first()?;
        self.open.get_mut(&destination)?.timer = None;
        Some(destination)
    }
}
