//! Waits for a condition in a task or in a thread, or for the end of several steps.

use std::thread;
use std::time::Duration;

use anyhow::{Result, bail};
use programs::progress::side_by_side;
use tokio::time::{Instant, sleep};

const TASK_POLL: Duration = Duration::from_millis(500);
const SLOW_POLL: Duration = Duration::from_secs(3);
const THREAD_POLL: Duration = Duration::from_millis(50);

/// Calls `probe` until it returns a value. Errors count as no value; the last one is reported after the time limit.
pub async fn wait_for<T>(what: &str, limit: Duration, probe: impl AsyncFnMut() -> Result<Option<T>>) -> Result<T> {
    poll(what, limit, TASK_POLL, probe).await
}

/// The same for a probe that needs so much CPU time that it would delay what it waits for.
pub async fn wait_for_slowly<T>(
    what: &str,
    limit: Duration,
    probe: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    poll(what, limit, SLOW_POLL, probe).await
}

async fn poll<T>(
    what: &str,
    limit: Duration,
    pause: Duration,
    mut probe: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        let seen = match probe().await {
            Ok(Some(found)) => return Ok(found),
            Ok(None) => String::new(),
            Err(error) => format!(": {error:#}"),
        };
        if Instant::now() >= deadline {
            bail!("{what}: not within {limit:?}{seen}");
        }
        sleep(pause).await;
    }
}

/// Blocks until `condition` is true. Returns false after the time limit.
pub fn wait_until(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = std::time::Instant::now() + limit;
    loop {
        if condition() {
            return true;
        }
        if std::time::Instant::now() > deadline {
            return false;
        }
        thread::sleep(THREAD_POLL);
    }
}

/// Takes steps that do not depend on each other side by side, and waits for the end of all.
pub fn all_at_once(steps: &[&(dyn Fn() -> Result<()> + Sync)]) -> Result<()> {
    side_by_side(steps, |step| step()).map(drop)
}
