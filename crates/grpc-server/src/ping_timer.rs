//! A coarse timer for hyper's keep-alive PINGs. It rounds deadlines so that many connections send their PINGs together,
//! because waking the process for each one would cost as much as the PING itself.

use std::pin::Pin;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};
use hyper_util::rt::TokioTimer;

/// Granularity of the timer. Deadlines are rounded down to it, so a timer may fire this much early, but is never
/// postponed.
const STEP: Duration = Duration::from_millis(25);
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

pub struct PingTimer;

fn rounded(deadline: Instant) -> Instant {
    let excess = deadline.saturating_duration_since(*ORIGIN).as_nanos() % STEP.as_nanos();
    deadline.checked_sub(Duration::from_nanos(excess.try_into().unwrap_or_default())).unwrap_or(deadline)
}

impl Timer for PingTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        TokioTimer::new().sleep_until(rounded(deadline))
    }

    fn reset(&self, sleep: &mut Pin<Box<dyn Sleep>>, deadline: Instant) {
        TokioTimer::new().reset(sleep, rounded(deadline));
    }

    fn now(&self) -> Instant {
        TokioTimer::new().now()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_within_a_step_become_its_beginning() {
        let at = |millis| *ORIGIN + Duration::from_millis(millis);
        assert_eq!([3000, 3001, 3024, 3025].map(at).map(rounded), [3000, 3000, 3000, 3025].map(at));
    }
}
