//! Prints progress with the elapsed time.

use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// Interval of the lines that list the running steps.
const REMIND_EVERY: Duration = Duration::from_secs(30);

/// The seconds that `e2e/run` has taken before it started this program.
pub const ELAPSED_VARIABLE: &str = "DAPRCP_ELAPSED";
/// The number of steps of a command that numbers them.
const STEPS_VARIABLE: &str = "DAPRCP_STEPS";

static STARTED: LazyLock<Instant> = LazyLock::new(|| {
    let before = std::env::var(ELAPSED_VARIABLE).ok().and_then(|seconds| seconds.parse().ok());
    before.and_then(|seconds| Instant::now().checked_sub(Duration::from_secs(seconds))).unwrap_or_else(Instant::now)
});

/// Starts the clock for [`say`], and regularly prints which [`step`]s still run.
pub fn start() {
    LazyLock::force(&STARTED);
    thread::spawn(|| {
        loop {
            thread::sleep(REMIND_EVERY);
            let steps = running().join(", ");
            if !steps.is_empty() {
                say(format!("still {steps}"));
            }
        }
    });
}

/// Prints a line after the seconds since [`start`].
pub fn say(line: impl AsRef<str>) {
    println!("[{:>6.1}s] {}", elapsed().as_secs_f32(), line.as_ref());
}

pub fn elapsed() -> Duration {
    STARTED.elapsed()
}

/// Announces one of the numbered steps of `make run`. `e2e/run` takes the first two.
pub fn heading(number: u8, doing: &str) {
    if let Ok(steps) = std::env::var(STEPS_VARIABLE) {
        say(format!("== Step {number} of {steps}: {doing}"));
    }
}

/// Announces work that may take long, and does it. `doing` is like "building daprd".
pub fn step<T>(doing: &str, work: impl FnOnce() -> T) -> T {
    say(doing);
    running().push(doing.to_owned());
    let done = work();
    running().retain(|other| other != doing);
    done
}

/// Returns the result of a step that ran beside others.
pub fn finished<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Does the work for all items side by side, and returns the results in their order.
pub fn side_by_side<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    let work = &work;
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(move || work(item))).collect();
        threads.into_iter().map(finished).collect()
    })
}

/// The same with at most `at_once` items at a time. The results are in any order.
pub fn in_turns<I: Sync, T: Send>(
    items: &[I],
    at_once: usize,
    work: impl Fn(&I) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    let waiting = Mutex::new(items.iter());
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).next();
    let results: Vec<Vec<T>> = side_by_side(0..at_once, |_| std::iter::from_fn(next).map(&work).collect())?;
    Ok(results.into_iter().flatten().collect())
}

fn running() -> MutexGuard<'static, Vec<String>> {
    static RUNNING: Mutex<Vec<String>> = Mutex::new(Vec::new());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}
