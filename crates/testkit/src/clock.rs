//! Clocks that slow down when the machine is busy, for tests that cannot simply pause tokio's clock.
//!
//! A paused clock stands still while a blocking task runs, and jumps ahead while the test waits for a real socket. The
//! real clock lets timeouts expire on a busy machine before the tested code has been scheduled.

use std::time::Duration;

/// Measures the CPU time of the current thread, which the load of other processes does not inflate.
pub use cpu_time::ThreadTime;
use tokio::task::JoinSet;

const STEP: Duration = Duration::from_millis(1);

/// Pauses tokio's clock, and advances it by 1 ms each time that all ready tasks have run, but never faster than real
/// time. The clock advances this way until the returned set is dropped. Needs a current-thread runtime.
#[must_use]
pub fn stepped() -> JoinSet<()> {
    tokio::time::pause();
    let mut ticker = JoinSet::new();
    ticker.spawn(async {
        loop {
            std::thread::sleep(STEP);
            tokio::time::advance(STEP).await;
        }
    });
    ticker
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test]
    async fn a_stalled_thread_lets_no_timeout_expire_but_waiting_does() {
        let _clock = stepped();
        let stalled = async {
            std::thread::sleep(100 * STEP);
            sleep(5 * STEP).await;
        };
        assert!(timeout(50 * STEP, stalled).await.is_ok());
        assert!(timeout(50 * STEP, std::future::pending::<()>()).await.is_err());
    }
}
