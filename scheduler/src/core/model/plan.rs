//! Validates a requested job, and plans its ticks, the times at which it is due. This covers when each tick is due,
//! when a failed one is retried, and when the job is finished.

use jiff::{SignedDuration, Timestamp};

use super::point_in_time::{self, NotAPoint};
use super::request::{FailurePolicy, InvalidJob, Request};
use schedule::{Schedule, ScheduleError};

/// The time from which ticks are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    /// The first tick is the schedule's first match after this time.
    After(Timestamp),
    /// The first tick is at this time.
    At(Timestamp),
}

impl Begin {
    /// The time in either variant.
    pub fn time(self) -> Timestamp {
        let (Self::After(time) | Self::At(time)) = self;
        time
    }
}

/// The result of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The application accepted the job, or never wants it again.
    Success,
    Failed,
}

/// A validated request, with its due time and TTL resolved to absolute times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub request: Request,
    pub begin: Begin,
    /// The latest possible time of a tick.
    pub expiry: Option<Timestamp>,
}

/// How much of a job is finished. The fields match the counter records of upstream's scheduler.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counter {
    /// Number of ticks that succeeded or were given up.
    pub count: u32,
    /// When the last finished tick was due.
    pub last: Option<Timestamp>,
    /// Failed attempts at the next tick.
    pub attempts: u32,
}

/// How much of a job is finished, and when it is delivered next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub counter: Counter,
    /// The scheduled time of the next unfinished tick.
    pub tick: Timestamp,
    /// When the next attempt is due. Normally this equals `tick`; for a retry it is later.
    pub due: Timestamp,
}

impl Progress {
    /// Progress of a job whose schedule cannot be parsed any more: the job stays, but is not delivered.
    pub fn parked(counter: Counter) -> Self {
        Self { counter, tick: Timestamp::MAX, due: Timestamp::MAX }
    }
}

impl Request {
    /// Validates the request and makes its times absolute. `now` is when the request arrived.
    pub fn plan(mut self, now: Timestamp) -> Result<Plan, InvalidJob> {
        self.check_parts()?;
        let schedule = self.schedule.as_deref().map(Schedule::parse).transpose()?;
        let begin = self.begin(now)?;
        if let (Some(schedule), Some(text)) = (schedule, &self.schedule)
            && schedule.next(begin.time(), now).is_none()
        {
            return Err(InvalidJob::NeverMatches(text.clone()));
        }
        let expiry = match &self.ttl {
            Some(text) => Some(point_in_time::parse(text, begin.time()).map_err(|_| InvalidJob::Ttl)?),
            None => None,
        };
        if let (Begin::At(due), Some(expiry)) = (begin, expiry)
            && due > expiry
        {
            return Err(InvalidJob::TtlBeforeDueTime);
        }
        let default = FailurePolicy::Constant { interval: SignedDuration::from_secs(1), max_retries: Some(3) };
        self.failure_policy = self.failure_policy.or(Some(default));
        Ok(Plan { request: self, begin, expiry })
    }

    fn begin(&self, now: Timestamp) -> Result<Begin, InvalidJob> {
        let Some(text) = &self.due_time else { return Ok(Begin::After(now)) };
        match point_in_time::parse(text, now) {
            Ok(due) => Ok(Begin::At(due)),
            Err(NotAPoint::Unknown) => Err(InvalidJob::DueTime),
            Err(NotAPoint::Repeats) => Err(InvalidJob::RepeatedDueTime),
        }
    }
}

impl Plan {
    /// Plans the first tick that follows the finished ones in `counter`. Returns `None` if the job has no more ticks.
    pub fn progress(&self, counter: Counter, now: Timestamp) -> Result<Option<Progress>, ScheduleError> {
        let Request { schedule, repeats, .. } = &self.request;
        if repeats.is_some_and(|all| counter.count >= all) {
            return Ok(None);
        }
        let tick = match (schedule, counter.last, self.begin) {
            (_, None, Begin::At(due)) => Some(due),
            (None, ..) => None,
            (Some(text), last, begin) => {
                let schedule = Schedule::parse(text)?;
                // SDKs send a period of zero for a reminder that is due once.
                let has_next = schedule.advances() || repeats.is_some() || last.is_none();
                schedule.next(last.unwrap_or(begin.time()), now).filter(|_| has_next)
            }
        };
        let tick = tick.filter(|tick| self.expiry.is_none_or(|expiry| *tick <= expiry));
        Ok(tick.map(|tick| Progress { counter, tick, due: tick }))
    }

    /// Plans a retry or a recurring job again from `now`, to correct a due time that was computed while the clock was
    /// ahead. Returns `None` unless that makes the job due more than `margin` earlier.
    pub fn rewound(&self, progress: &Progress, now: Timestamp, margin: SignedDuration) -> Option<Progress> {
        let Progress { counter, .. } = *progress;
        let rewound = if let Some(pause) = self.request.failure_policy.and_then(|of| of.pause(counter.attempts))
            && counter.attempts > 0
        {
            Progress { due: now.saturating_add(pause).ok()?, ..*progress }
        } else {
            let began = if let Begin::After(time) = self.begin { Some(time) } else { None };
            self.request.schedule.as_ref()?;
            let is_ahead = counter.last.or(began)? > now;
            self.progress(if is_ahead { Counter { last: Some(now), ..counter } } else { counter }, now).ok()??
        };
        (progress.due.duration_since(rewound.due) > margin && progress.due < Timestamp::MAX).then_some(rewound)
    }

    /// Returns the progress after a delivery that ended at `now` with `outcome`: a retry, or the next tick. `None` if
    /// the job is finished.
    pub fn settle(
        &self,
        progress: &Progress,
        outcome: Outcome,
        now: Timestamp,
    ) -> Result<Option<Progress>, ScheduleError> {
        let attempts = progress.counter.attempts.saturating_add(1);
        let pause = match (outcome, self.request.failure_policy) {
            (Outcome::Failed, Some(policy)) => policy.pause(attempts),
            (Outcome::Failed, None) | (Outcome::Success, _) => None,
        };
        if let Some(pause) = pause {
            let counter = Counter { attempts, ..progress.counter };
            // Sidecars choose the interval, which may be negative and have any length.
            let due = now.saturating_add(pause).unwrap_or(now);
            return Ok(Some(Progress { counter, due, ..*progress }));
        }
        self.progress(progress.counter.next(progress.tick), now)
    }
}

impl Counter {
    /// Counts one more finished tick.
    #[must_use]
    pub fn next(self, tick: Timestamp) -> Self {
        Self { count: self.count.saturating_add(1), last: Some(tick), attempts: 0 }
    }
}
