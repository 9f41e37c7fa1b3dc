//! Rate limits for log lines that somebody outside the process can trigger.
//!
//! A tenant, a client or a library can trigger the same line at any rate. So each *cause*, such as a client address,
//! may log only a fixed number of lines per time window. Further lines are dropped and counted, and the next logged
//! line reports their number in the field `left_out`.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Default max number of lines per cause within [`WINDOW`].
const LINES: u32 = 50;
const WINDOW: Duration = Duration::from_secs(10);
/// Max number of tracked causes. While this many have an open window, a new cause may not log at all.
const KEPT: usize = 4096;
/// Max length, in characters, of client-supplied text in a log line.
const LONGEST: usize = 256;

/// Rate-limits log lines per cause. `K` identifies a cause, such as an address, a namespace or a call site.
#[derive(Debug)]
pub struct LogLimiter<K> {
    max: u32,
    window: Duration,
    counts: Mutex<HashMap<K, Count>>,
}

/// The rate-limit state of one cause: the start of its window, the lines logged in that window, and the lines dropped
/// since the last logged one.
#[derive(Debug)]
struct Count {
    since: Instant,
    written: u32,
    left_out: u64,
}

impl<K> Default for LogLimiter<K> {
    fn default() -> Self {
        Self::new(LINES, WINDOW)
    }
}

impl<K> LogLimiter<K> {
    /// Allows `max` lines of each cause in every `window`.
    pub fn new(max: u32, window: Duration) -> Self {
        Self { max, window, counts: Mutex::default() }
    }

    /// Allows 10 lines per cause and minute. Meant for warnings, where a few lines are enough to show the problem.
    pub fn strict() -> Self {
        Self::new(10, Duration::from_mins(1))
    }
}

impl<K: Eq + Hash> LogLimiter<K> {
    /// Asks whether a line of this cause may be logged now. Returns `None` if it must be dropped, and otherwise the
    /// number of lines that were dropped since the last logged one.
    pub fn next(&self, cause: K) -> Option<u64> {
        self.next_at(cause, Instant::now())
    }

    fn next_at(&self, cause: K, now: Instant) -> Option<u64> {
        let mut counts = self.counts.lock();
        if counts.len() >= KEPT && !counts.contains_key(&cause) {
            counts.retain(|_, count| now - count.since < self.window);
            if counts.len() >= KEPT {
                return None;
            }
        }
        let count = counts.entry(cause).or_insert(Count { since: now, written: 0, left_out: 0 });
        if now - count.since >= self.window {
            (count.since, count.written) = (now, 0);
        }
        if count.written >= self.max {
            count.left_out += 1;
            return None;
        }
        count.written += 1;
        Some(std::mem::take(&mut count.left_out))
    }
}

/// A counter of events for a metric, which also rate-limits the log lines about them as [`LogLimiter::strict`] does.
#[derive(Debug)]
pub struct LoggedCounter(AtomicU64, LogLimiter<()>);

impl Default for LoggedCounter {
    fn default() -> Self {
        Self(AtomicU64::new(0), LogLimiter::strict())
    }
}

impl LoggedCounter {
    /// Counts an event. Like [`LogLimiter::next`], returns `None` if it must not be logged, and otherwise the number of
    /// lines that were dropped since the last logged one.
    pub fn add(&self) -> Option<u64> {
        self.0.fetch_add(1, Ordering::Relaxed);
        self.1.next(())
    }

    /// Number of all events, including those that are not logged.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Truncates client-supplied text to 256 characters, for use in a log line.
pub fn cut(text: &str) -> &str {
    text.char_indices().nth(LONGEST).map_or(text, |(end, _)| &text[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_one_cause_gets_some_lines_and_its_rest_is_counted() {
        let (limiter, start) = (LogLimiter::default(), Instant::now());
        let told = |cause: u8, second: u64, times: usize| {
            let line = |_| limiter.next_at(cause, start + Duration::from_secs(second));
            (0..times).filter_map(line).collect::<Vec<_>>()
        };
        assert_eq!(told(1, 0, 1000), vec![0; 50]);
        assert_eq!(told(2, 1, 1), [0], "another one has its own lines");
        assert_eq!(told(1, 10, 2), [950, 0]);
    }

    #[test]
    fn each_cause_has_a_line_a_minute_which_tells_how_many_were_left_out() {
        let (limiter, start) = (LogLimiter::new(1, Duration::from_mins(1)), Instant::now());
        let line = |cause, seconds| limiter.next_at(cause, start + Duration::from_secs(seconds));
        assert_eq!([0, 1, 59].map(|seconds| line("retry", seconds)), [Some(0), None, None]);
        assert_eq!(line("vote", 59), Some(0));
        assert_eq!([60, 61, 120].map(|seconds| line("retry", seconds)), [Some(2), None, Some(1)]);
    }

    #[test]
    fn invented_causes_get_a_bounded_number_of_lines_and_memory() {
        let (limiter, start) = (LogLimiter::default(), Instant::now());
        let written = (0..20_000).filter(|number| limiter.next_at(*number, start).is_some()).count();
        assert_eq!((written, limiter.counts.lock().len()), (KEPT, KEPT));
        assert_eq!(limiter.next_at(20_000, start + WINDOW), Some(0), "the next window has room again");
    }

    #[test]
    fn causes_are_forgotten() {
        let (limiter, start) = (LogLimiter::default(), Instant::now());
        for number in 0..20_000 {
            limiter.next_at(number, start + Duration::from_millis(number * 10));
        }
        assert!(limiter.counts.lock().len() <= KEPT);
    }

    #[test]
    fn few_events_are_logged_and_all_are_counted() {
        let counter = LoggedCounter::default();
        assert_eq!(((0..100).filter_map(|_| counter.add()).count(), counter.get()), (10, 100));
    }

    #[test]
    fn a_text_is_cut_between_characters() {
        assert_eq!(cut("short"), "short");
        assert_eq!(cut(&"ä".repeat(300)), "ä".repeat(256));
    }
}
