//! Errors from parsing a schedule. Their messages follow those of upstream's Go scheduler.

use literals::duration::ParseDurationError;

use crate::field::FieldError;

/// Why a schedule is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    #[error("empty spec string")]
    Empty,
    #[error("timezone prefix {0} is not followed by a schedule")]
    OnlyTimeZone(String),
    /// The time zone is unknown. Its name is case-sensitive.
    #[error("provided bad location {0}: unknown time zone {0}")]
    UnknownTimeZone(String),
    #[error("timezone is not supported for @every schedules: {0}")]
    IntervalInTimeZone(String),
    #[error("unrecognized descriptor: {0}")]
    UnknownDescriptor(String),
    #[error("failed to parse duration {text}: {reason}")]
    Interval { text: String, reason: ParseDurationError },
    #[error("expected exactly 6 fields, found {found}: [{fields}]")]
    FieldCount {
        found: usize,
        /// The fields that were found, separated by spaces.
        fields: String,
    },
    #[error(transparent)]
    Field(#[from] FieldError),
}

impl ScheduleError {
    /// Whether the error is caused by the `TZ=` or `CRON_TZ=` prefix.
    pub fn is_of_time_zone(&self) -> bool {
        matches!(self, Self::OnlyTimeZone(_) | Self::UnknownTimeZone(_) | Self::IntervalInTimeZone(_))
    }
}
