//! Which of the stored jobs the leader has in memory: for each audience with a stream, the earliest ones.
//!
//! The dispatcher has every job of an audience that is due before its first unread one. It may have some later ones.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

use crate::core::delivery::job_queues::Queue;
use crate::core::model::job::{Job, Trigger};
use crate::core::model::key::Audience;
use crate::core::state::job_view::{Portion, Read};

/// Jobs that are due later stay on the disk.
const HORIZON: SignedDuration = SignedDuration::from_mins(1);
/// Jobs are read at least so long before they are due, if there is room.
const AHEAD: SignedDuration = SignedDuration::from_secs(15);

/// What has happened since a read was requested. Its answer may be from any moment since.
#[derive(Debug)]
struct Reading {
    number: u64,
    gone: HashSet<Trigger>,
    came: Queue,
}

#[derive(Debug)]
struct Window {
    /// Streams for the audience.
    streams: usize,
    /// No job before this is missing; `None` if none is.
    unread: Option<Trigger>,
    reading: Option<Reading>,
    /// Key of its entry in `timers`.
    timer: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub struct Windows {
    open: HashMap<Audience, Window>,
    /// When the next jobs of audiences must be read.
    timers: BTreeSet<(Timestamp, Audience)>,
    last_read: u64,
}

fn after(time: Timestamp, duration: SignedDuration) -> Timestamp {
    time.saturating_add(duration).unwrap_or(time)
}

impl Windows {
    /// Counts a new stream.
    pub fn open(&mut self, audience: &Audience) {
        let new = Window { streams: 0, unread: Some(Trigger::FIRST), reading: None, timer: None };
        self.open.entry(audience.clone()).or_insert(new).streams += 1;
    }

    /// Counts a stream that has ended. Returns whether it was the last one.
    pub fn close(&mut self, audience: &Audience) -> bool {
        let Some(window) = self.open.get_mut(audience) else { return false };
        window.streams -= 1;
        if window.streams > 0 {
            return false;
        }
        if let Some(Window { timer: Some(at), .. }) = self.open.remove(audience) {
            self.timers.remove(&(at, audience.clone()));
        }
        true
    }

    /// Whether an audience has a stream.
    pub fn is_open(&self, audience: &Audience) -> bool {
        self.open.contains_key(audience)
    }

    /// The first job of an audience that may be missing.
    pub fn unread(&self, audience: &Audience) -> Option<Trigger> {
        self.open.get(audience).map_or(Some(Trigger::FIRST), |window| window.unread)
    }

    /// A job has changed in the log.
    pub fn forget(&mut self, job: &Job) {
        if let Some(Window { reading: Some(reading), .. }) = self.open.get_mut(&job.spec.target.audience) {
            reading.came.remove(&job.trigger());
            reading.gone.insert(job.trigger());
        }
    }

    /// Returns whether the dispatcher must keep a stored job. Otherwise it is read when its time comes.
    pub fn includes(&mut self, job: &Arc<Job>, now: Timestamp) -> bool {
        let (Some(window), trigger) = (self.open.get_mut(&job.spec.target.audience), job.trigger()) else {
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

    /// The dispatcher does not keep this job after all.
    pub fn evict(&mut self, job: &Arc<Job>) {
        let (Some(window), trigger) = (self.open.get_mut(&job.spec.target.audience), job.trigger()) else { return };
        window.unread = Some(window.unread.map_or(trigger, |unread| unread.min(trigger)));
    }

    /// The dispatcher has room for `most` more bytes of an audience. Returns the read if it is time for one.
    pub fn plan(&mut self, audience: &Audience, now: Timestamp, most: usize) -> Option<Read> {
        let window = self.open.get_mut(audience).filter(|window| window.reading.is_none())?;
        let from = window.unread?;
        let at = after(from.due, -AHEAD);
        if at > now {
            if window.timer.is_none_or(|known| at < known) {
                if let Some(known) = window.timer.replace(at) {
                    self.timers.remove(&(known, audience.clone()));
                }
                self.timers.insert((at, audience.clone()));
            }
            return None;
        }
        self.last_read += 1;
        window.reading = Some(Reading { number: self.last_read, gone: HashSet::new(), came: Queue::new() });
        Some(Read {
            audience: audience.clone(),
            number: self.last_read,
            from,
            until: after(now, HORIZON),
            most,
            only: None,
        })
    }

    /// Takes the answer to a read. Returns its jobs as they are now, for [`Self::includes`].
    pub fn received(&mut self, Portion { read, jobs, next, .. }: Portion) -> Queue {
        let window = self.open.get_mut(&read.audience);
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

    /// When [`Self::next_due`] has an audience.
    pub fn next_at(&self) -> Option<Timestamp> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// The next audience for which it may be time to read.
    pub fn next_due(&mut self, now: Timestamp) -> Option<Audience> {
        self.next_at().filter(|at| *at <= now)?;
        let (_, audience) = self.timers.pop_first()?;
        self.open.get_mut(&audience)?.timer = None;
        Some(audience)
    }
}
