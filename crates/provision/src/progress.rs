//! Prints progress lines with the elapsed time, and runs steps in parallel threads.

use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// How often a reminder is printed that lists the steps that are still running.
const REMIND_EVERY: Duration = Duration::from_secs(30);

/// Environment variable with the seconds that the script `e2e/run` had already used before it started this program.
/// They are added to the elapsed time.
pub const ELAPSED_VARIABLE: &str = "DAPRCP_ELAPSED";
/// Environment variable with the total number of steps, as in "Step 3 of 7". Without it, no headings are printed.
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

/// Prints a line, prefixed with the seconds since [`start`].
pub fn say(line: impl AsRef<str>) {
    println!("[{:>6.1}s] {}", elapsed().as_secs_f32(), line.as_ref());
}

pub fn elapsed() -> Duration {
    STARTED.elapsed()
}

/// Prints the heading of one of the numbered steps of `make run`, and nothing in other runs. The script `e2e/run`
/// prints those of steps 1 and 2.
pub fn heading(number: u8, doing: &str) {
    if let Ok(steps) = std::env::var(STEPS_VARIABLE) {
        say(format!("== Step {number} of {steps}: {doing}"));
    }
}

/// Announces a step that may take long, runs it, and lists it in the reminders meanwhile. `doing` describes it, for
/// example "building daprd".
pub fn step<T>(doing: &str, work: impl FnOnce() -> T) -> T {
    say(doing);
    running().push(doing.to_owned());
    let done = work();
    running().retain(|other| other != doing);
    done
}

/// Joins a scoped thread and returns its result. A panic of the thread is resumed in the caller.
pub fn finished<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs `work` for all items in parallel, with one thread for each, and returns the results in the order of the items.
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

/// Runs `work` for all items on `at_once` threads. The results are in no particular order.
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
