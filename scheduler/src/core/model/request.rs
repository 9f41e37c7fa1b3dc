//! A requested job, and why one is refused. The texts of errors are upstream's.

use jiff::SignedDuration;

use schedule::ScheduleError;

/// Size limit of a text in bytes. The schedule is parsed again after each tick; a list of all values of all six fields
/// has 500 bytes.
pub const MAX_TEXT_LENGTH: usize = 1024;

/// The shortest interval that the workflow engine of daprd gives its retries.
pub(super) const SHORTEST_RETRY: SignedDuration = SignedDuration::from_millis(50);
/// Retries of a tick that may come sooner than that. Without a limit, one job that always fails keeps a sidecar and
/// the leader busy.
const QUICK_RETRIES: u32 = 100;

/// Schedule and retries of a job, with the texts of the request. Readers of the job get them back unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// See [`Schedule`](crate::core::Schedule). Without one the job is delivered once, at its due time.
    pub schedule: Option<String>,
    /// The first tick. Without one it is the schedule's first.
    pub due_time: Option<String>,
    /// The latest possible time of a tick. A duration counts from the due time, if there is one.
    pub ttl: Option<String>,
    /// Total number of ticks.
    pub repeats: Option<u32>,
    /// By default three retries, a second apart.
    pub failure_policy: Option<FailurePolicy>,
}

/// What to do after a failed delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailurePolicy {
    /// The tick is given up.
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
    /// Time to wait after this many failures of a tick; `None` if the tick is given up.
    pub(in crate::core) fn pause(self, failures: u32) -> Option<SignedDuration> {
        match self {
            Self::Constant { interval, max_retries } if max_retries.is_none_or(|most| failures <= most) => {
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
    /// Checks lengths, and that the parts fit together.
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
