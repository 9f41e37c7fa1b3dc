//! Clocks that slow down with the machine, for tests that cannot simply pause tokio's.
//!
//! A paused clock stands still while a blocking task runs, and leaps while a socket is quiet. The real one lets timeouts
//! expire on a busy machine, although the tested code has not had its turn.

use std::time::Duration;

/// Measures the CPU time of this thread, to which other processes add nothing.
pub use cpu_time::ThreadTime;
use tokio::task::JoinSet;

const STEP: Duration = Duration::from_millis(1);

/// Until the result is dropped, tokio's clock advances by a millisecond each time that all ready tasks have run, and
/// never faster than the real one. Needs a runtime with one thread.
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
