//! The schedule and retry policy that a sidecar requests for a job, and the reasons for rejecting them. The error texts
//! are upstream's where it has the same check.

use jiff::SignedDuration;

use schedule::ScheduleError;

/// Maximum length in bytes of a text such as the schedule, which is parsed again after each tick. A cron expression
/// that lists every value of all six fields has 526 bytes.
pub const MAX_TEXT_LENGTH: usize = 1024;

/// The shortest retry interval that daprd's workflow engine uses.
pub(super) const SHORTEST_RETRY: SignedDuration = SignedDuration::from_millis(50);
/// Number of retries of a tick that may use an interval below `SHORTEST_RETRY`. Later retries wait at least that long,
/// because otherwise one job that always fails keeps a sidecar and the leader busy.
const QUICK_RETRIES: u32 = 100;

/// The schedule and retry policy of a job. The texts are kept as the request had them, so that reading the job returns
/// them unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The cron expression or interval at which the job recurs; see [`Schedule`](crate::core::Schedule). Without one
    /// the job is delivered once, at its due time.
    pub schedule: Option<String>,
    /// The time of the first tick. Without it, the first tick is the schedule's first match.
    pub due_time: Option<String>,
    /// The latest possible time of a tick. A duration counts from the due time, if there is one.
    pub ttl: Option<String>,
    /// Maximum number of ticks, including the first.
    pub repeats: Option<u32>,
    /// What to do after a failed delivery. Without a policy, the job is retried for some hours.
    pub failure_policy: Option<FailurePolicy>,
}

/// What to do after a failed delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailurePolicy {
    /// The tick is not retried.
    Drop,
    /// The tick is repeated.
    Constant {
        /// Time from a failure to the next attempt.
        interval: SignedDuration,
        /// Attempts after the first one; unlimited if `None`.
        max_retries: Option<u32>,
    },
}

impl FailurePolicy {
    /// Time to wait after this many failures of a tick; `None` if its retries are exhausted.
    pub(in crate::core) fn pause(self, failures: u32) -> Option<SignedDuration> {
        match self {
            Self::Constant { interval, max_retries } if max_retries.is_none_or(|max| failures <= max) => {
                Some(if failures > QUICK_RETRIES { interval.max(SHORTEST_RETRY) } else { interval })
            }
            Self::Constant { .. } | Self::Drop => None,
        }
    }
}

/// Why a job is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidJob {
    #[error("job must have either a due time or a schedule")]
    Never,
    #[error("job must have a schedule to repeat")]
    RepeatsWithoutSchedule,
    #[error("defined repeats must be greater than 0")]
    NoRepeats,
    #[error("job must have a schedule to have a ttl")]
    TtlWithoutSchedule,
    #[error("{field} is longer than {MAX_TEXT_LENGTH} bytes")]
    TooLong { field: &'static str },
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    #[error("due time format not recognized")]
    DueTime,
    #[error("repeats not supported for due time")]
    RepeatedDueTime,
    #[error("ttl format not recognized")]
    Ttl,
    #[error("ttl must be greater than due time")]
    TtlBeforeDueTime,
    /// No date matches all fields, for example 30 February. Upstream fires such a job continuously.
    #[error("schedule never comes due: {0}")]
    NeverMatches(String),
}

impl Request {
    /// Checks the lengths of the texts, and that the combination of fields is valid. For example, a TTL needs a
    /// schedule.
    pub(in crate::core) fn check_parts(&self) -> Result<(), InvalidJob> {
        for (field, text) in [("schedule", &self.schedule), ("due time", &self.due_time), ("ttl", &self.ttl)] {
            if text.as_ref().is_some_and(|text| text.len() > MAX_TEXT_LENGTH) {
                return Err(InvalidJob::TooLong { field });
            }
        }
        match self {
            Self { schedule: None, due_time: None, .. } => Err(InvalidJob::Never),
            Self { schedule: None, repeats: Some(2..), .. } => Err(InvalidJob::RepeatsWithoutSchedule),
            Self { repeats: Some(0), .. } => Err(InvalidJob::NoRepeats),
            Self { schedule: None, ttl: Some(_), .. } => Err(InvalidJob::TtlWithoutSchedule),
            _ => Ok(()),
        }
    }
}
