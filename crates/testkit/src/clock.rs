//! Clocks that slow down with the machine, for tests that cannot simply pause tokio's.
//!
//! A paused clock stands still while a blocking task runs, and leaps while a socket is quiet. The real one lets timeouts
//! expire on a busy machine, although the tested code has not had its turn.

use std::time::Duration;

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

/// Measures the CPU time of this thread, to which other processes add nothing.
#[derive(Debug, Clone, Copy)]
pub struct ThreadTime(Duration);

impl ThreadTime {
    /// Reads the time in user and in kernel mode, which Linux counts in hundredths of a second.
    pub fn now() -> Self {
        let stat = std::fs::read_to_string("/proc/thread-self/stat").expect("this is Linux");
        let (_name, fields) = stat.rsplit_once(") ").expect("the name of the thread ends");
        let ticks = fields.split(' ').skip(11).take(2).map(|field| field.parse::<u64>().expect("a number"));
        Self(Duration::from_millis(10 * ticks.sum::<u64>()))
    }

    /// The CPU time that this thread has used since.
    pub fn elapsed(self) -> Duration {
        Self::now().0.saturating_sub(self.0)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    #[test]
    fn the_time_of_a_thread_counts_work_but_no_waiting() {
        let (begun, real) = (ThreadTime::now(), std::time::Instant::now());
        std::thread::sleep(200 * STEP);
        assert!(begun.elapsed() < 100 * STEP);
        while begun.elapsed() < 100 * STEP {
            assert!(real.elapsed() < Duration::from_mins(1));
        }
    }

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
