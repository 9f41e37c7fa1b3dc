//! Reads the clocks for the core.

use std::cell::Cell;
use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;

use crate::core::Now;

/// The first reading counts as the start of the process.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

thread_local! {
    /// When the simulation on this thread began, by the wall clock and by tokio's.
    static SIMULATION: Cell<Option<(Timestamp, tokio::time::Instant)>> = const { Cell::new(None) };
}

/// From now on the clocks of this thread follow tokio's time, which a simulation pauses. It is `epoch` now.
pub fn simulate_clock(epoch: Timestamp) {
    SIMULATION.set(Some((epoch, tokio::time::Instant::now())));
}

fn simulated() -> Option<Now> {
    let (epoch, start) = SIMULATION.get()?;
    let uptime = start.elapsed();
    Some(Now { clock: epoch + uptime, uptime })
}

pub fn read() -> Now {
    simulated().unwrap_or_else(|| Now { clock: now(), uptime: START.elapsed() })
}

pub fn now() -> Timestamp {
    if let Some(now) = simulated() {
        return now.clock;
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i128::try_from(since.as_nanos()).ok().and_then(|nanos| Timestamp::from_nanosecond(nanos).ok()).unwrap_or_default()
}
