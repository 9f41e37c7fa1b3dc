//! The current time. The core reads no clock itself, so its callers pass this in.

use std::time::Duration;

use jiff::Timestamp;

/// Readings of the wall clock and the monotonic clock, taken at the same moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// The wall clock, to which schedules refer. It jumps when it is set.
    pub clock: Timestamp,
    /// Time since the process started. It never jumps, so timeouts are measured with it.
    pub uptime: Duration,
}
