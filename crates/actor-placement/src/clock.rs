//! The clock of the service. `core` never reads one.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::core::Moment;

/// Time of the clock when the process starts: 100 years. Streams may be older than the process that leads, and the time
/// when they were opened or locked must not be cut off at zero.
const START: Moment = Moment::at(Duration::from_hours(876_000));

/// Monotonic time. Follows tokio's clock, so that tests can pause it.
#[derive(Clone, Debug)]
pub struct Clock {
    origin: Instant,
    /// Microseconds ahead of tokio's clock. In a simulation each replica has its own clock.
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

    /// Moves this clock and its clones forward.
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

    /// When tokio's clock shows `moment`, unless this clock leaps before.
    pub fn instant(&self, moment: Moment) -> Instant {
        Instant::now() + (moment - self.now())
    }
}

fn micros(length: Duration) -> i64 {
    i64::try_from(length.as_micros()).unwrap_or(i64::MAX)
}
