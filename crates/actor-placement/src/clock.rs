//! The monotonic clock whose readings are passed to the state machines in `core`, which never read a clock themselves.
//! Tests and simulations can shift it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::core::Moment;

/// Reading of the clock when the process starts: 100 years after zero. A leader learns of streams that were opened or
/// locked before its own process started, and those times must not be clamped to zero.
const START: Moment = Moment::at(Duration::from_hours(876_000));

/// Monotonic time. Follows tokio's clock, so that tests can pause it.
#[derive(Clone, Debug)]
pub struct Clock {
    origin: Instant,
    /// Offset from the time since `origin`, in microseconds. It begins at [`START`], and simulations shift it
    /// separately for each replica.
    ahead: Arc<AtomicI64>,
}

impl Clock {
    pub fn start() -> Self {
        Self { origin: Instant::now(), ahead: Arc::new(AtomicI64::new(micros(START.since_origin()))) }
    }

    /// Time since the process started.
    pub fn uptime(&self) -> Duration {
        self.now() - START
    }

    /// Makes this clock and its clones jump forward by `length`.
    pub fn leap(&self, length: Duration) {
        self.ahead.fetch_add(micros(length), Ordering::Relaxed);
    }

    /// Moves the clock back, as if it had stood still for `length`.
    pub fn stand_still(&self, length: Duration) {
        self.ahead.fetch_sub(micros(length), Ordering::Relaxed);
    }

    pub fn now(&self) -> Moment {
        let ahead = self.ahead.load(Ordering::Relaxed);
        let (forward, back) = (Duration::from_micros(ahead.max(0).unsigned_abs()), ahead.min(0).unsigned_abs());
        Moment::at((self.origin.elapsed() + forward).saturating_sub(Duration::from_micros(back)))
    }

    /// The tokio instant at which this clock will reach `moment`, unless it is shifted before. For a past moment it is
    /// now.
    pub fn instant(&self, moment: Moment) -> Instant {
        Instant::now() + (moment - self.now())
    }
}

fn micros(length: Duration) -> i64 {
    i64::try_from(length.as_micros()).unwrap_or(i64::MAX)
}
