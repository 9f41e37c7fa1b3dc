//! Validates a requested job, and plans its ticks, the times at which it is due. This covers when each tick is due,
//! when a failed one is retried, and when the job is finished.

use jiff::{SignedDuration, Timestamp};

use super::default_policy::{self, DEFAULT_POLICY};
use super::point_in_time::{self, NotAPoint};
use super::request::{InvalidJob, Request};
use schedule::{Schedule, ScheduleError};

/// A backlog of up to this many ticks is delivered tick by tick, even if no app waits for them. For a longer one, see
/// [`Plan::without_backlog`].
const MAX_BACKLOG: usize = 100;
/// Maximum number of ticks that are computed to find out whether a job has one in the future.
const MAX_SEARCH: usize = 20_000;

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
    /// Number of ticks that succeeded or exhausted their retries.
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
    /// When the next attempt is due. Normally this equals `tick`; for a retry or a missed tick it is later.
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
            && schedule.next(begin.time()).is_none()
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
        self.failure_policy = self.failure_policy.or(Some(DEFAULT_POLICY));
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
    pub fn progress(&self, counter: Counter) -> Result<Option<Progress>, ScheduleError> {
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
                schedule.next(last.unwrap_or(begin.time())).filter(|_| has_next)
            }
        };
        let tick = tick.filter(|tick| self.expiry.is_none_or(|expiry| *tick <= expiry));
        Ok(tick.map(|tick| Progress { counter, tick, due: tick }))
    }

    /// Like [`Self::progress`], but a missed tick is due `now`. It then queues behind the other due jobs of its app, so
    /// a job that catches up does not starve them.
    fn continued(&self, counter: Counter, now: Timestamp) -> Result<Option<Progress>, ScheduleError> {
        Ok(self.progress(counter)?.map(|progress| Progress { due: progress.due.max(now), ..progress }))
    }

    fn schedule(&self) -> Option<Schedule> {
        Schedule::parse(self.request.schedule.as_ref()?).ok()
    }

    /// Skips the ticks up to `now` if there are more than `MAX_BACKLOG`, and otherwise returns `None`. One delivery
    /// then stands for all of them. Call it only for ticks that no app waits for, such as those from before the job
    /// existed.
    pub fn without_backlog(&self, progress: &Progress, now: Timestamp) -> Option<Progress> {
        let until = Some(self.expiry.map_or(now, |expiry| expiry.min(now))).filter(|until| progress.tick < *until)?;
        let schedule = self.schedule().filter(Schedule::advances)?;
        schedule.ticks(progress.tick).take_while(|tick| *tick <= until).nth(MAX_BACKLOG)?;
        Some(Progress { tick: schedule.skip(progress.tick, until), ..*progress })
    }

    /// Whether the job has the default policy, and has failed so often that upstream would have no retries left for
    /// this tick.
    pub fn gets_further_attempts(&self, counter: Counter) -> bool {
        self.request.failure_policy == Some(DEFAULT_POLICY) && default_policy::is_past_quick_retries(counter.attempts)
    }

    /// Whether the job is only still stored for retries that upstream would not make: `gets_further_attempts` holds,
    /// and the job has no tick after `now`.
    pub fn is_kept_for_retries(&self, Progress { counter, tick, .. }: &Progress, now: Timestamp) -> bool {
        let has_future_tick = |schedule: Schedule| {
            let left =
                self.request.repeats.map_or(usize::MAX, |all| all.saturating_sub(counter.next(*tick).count) as usize);
            let ticks = schedule.ticks(*tick).take(left).take_while(|tick| self.expiry.is_none_or(|end| *tick <= end));
            ticks.zip(0..).any(|(tick, number)| tick > now || number == MAX_SEARCH)
        };
        self.gets_further_attempts(*counter) && !self.schedule().filter(Schedule::advances).is_some_and(has_future_tick)
    }

    /// Returns when to retry the tick of `progress`, whose latest attempt has failed at `now` and is already counted.
    /// `None` if its retries are exhausted.
    fn retry_at(&self, progress: &Progress, now: Timestamp) -> Option<Timestamp> {
        let Progress { counter, tick, .. } = *progress;
        if !self.gets_further_attempts(counter) {
            // Sidecars choose the interval, which may be negative and have any length.
            return Some(now.saturating_add(self.request.failure_policy?.pause(counter.attempts)?).unwrap_or(now));
        }
        let next = self.progress(counter.next(tick)).ok().flatten();
        let pause = default_policy::further_pause(counter.attempts, next.map(|next| next.tick.duration_since(tick)))?;
        let expiry = self.expiry.unwrap_or(Timestamp::MAX);
        Some(now.saturating_add(pause).ok()?.min(expiry)).filter(|_| now < expiry)
    }

    /// Plans a retry or a recurring job again from `now`, to correct a due time that was computed while the clock was
    /// ahead. Returns `None` unless that makes the job due more than `margin` earlier.
    pub fn rewound(&self, progress: &Progress, now: Timestamp, margin: SignedDuration) -> Option<Progress> {
        let Progress { counter, .. } = *progress;
        let rewound = if counter.attempts > 0
            && let Some(due) = self.retry_at(progress, now)
        {
            Progress { due, ..*progress }
        } else {
            let began = if let Begin::After(time) = self.begin { Some(time) } else { None };
            self.request.schedule.as_ref()?;
            let is_ahead = counter.last.or(began)? > now;
            self.continued(if is_ahead { Counter { last: Some(now), ..counter } } else { counter }, now).ok()??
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
        let mut finished = progress.tick;
        if outcome == Outcome::Failed {
            let counter = Counter { attempts: progress.counter.attempts.saturating_add(1), ..progress.counter };
            if let Some(due) = self.retry_at(&Progress { counter, ..*progress }, now) {
                return Ok(Some(Progress { counter, due, ..*progress }));
            }
            // The retries of this tick are exhausted, so also skip the ticks that were already due when its failures
            // began. With hours of attempts for each, a job that always fails would fall behind without end.
            if self.gets_further_attempts(counter)
                && self.expiry.is_none_or(|expiry| now < expiry)
                && let Some((schedule, began)) = self.schedule().zip(now.checked_sub(default_policy::retry_time()).ok())
            {
                finished = schedule.skip(finished, began);
            }
        }
        self.continued(progress.counter.next(finished), now)
    }
}

impl Counter {
    /// Counts one more finished tick.
    #[must_use]
    pub fn next(self, tick: Timestamp) -> Self {
        Self { count: self.count.saturating_add(1), last: Some(tick), attempts: 0 }
    }
}
