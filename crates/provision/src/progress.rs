//! Prints progress with the elapsed time.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// Interval of the lines that list the running steps.
const REMIND_EVERY: Duration = Duration::from_secs(30);

static STARTED: OnceLock<Instant> = OnceLock::new();

/// Starts the clock for [`say`], and regularly prints which [`step`]s still run.
pub fn start() {
    let _ = STARTED.get_or_init(Instant::now);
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
    let elapsed = STARTED.get_or_init(Instant::now).elapsed().as_secs_f32();
    println!("[{elapsed:>6.1}s] {}", line.as_ref());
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
