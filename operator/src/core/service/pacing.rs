//! Rate-limits the reconciliation of one Service.
//!
//! A failure is retried with exponential backoff, but a change that arrives meanwhile is handled at once. If the
//! Service has to be written again and again, another controller is probably reverting it. Then changes are delayed by
//! a backoff as well, so that the two controllers never write in a tight loop.

use std::time::{Duration, Instant};

use runtime::Backoff;

/// Backoff after failed reconciliations. The values are those of upstream's operator.
const RETRY_BACKOFF: Backoff = Backoff { first: Duration::from_millis(5), longest: Duration::from_secs(1000) };
/// Number of consecutive writes of a Service that cause no delay, so that a person's edits are handled at once.
const FREE_WRITES: u32 = 2;
/// Backoff after each consecutive write beyond [`FREE_WRITES`].
const WRITE_BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), longest: Duration::from_secs(1000) };
/// The count of consecutive writes is reset after this long without a write, or after twice the last backoff if that is
/// longer.
const QUIET: Duration = Duration::from_mins(1);

/// The result of reconciling a Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Kept,
    Wrote,
    Failed,
}

/// Counts of a Service's consecutive failures and writes, from which the caller decides what to report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Streak {
    /// Number of consecutive failures, including this reconciliation; 0 if it succeeded.
    pub failures: u32,
    /// If this reconciliation succeeded: the number of consecutive failures before it.
    pub recovered_from: u32,
    /// Number of consecutive writes without a quiet period between them.
    pub writes: u32,
}

/// The recent results of one Service.
#[derive(Debug, Default)]
pub struct Pacing {
    failures: u32,
    writes: u32,
    written: Option<Instant>,
}

impl Pacing {
    /// How much longer the next reconciliation must wait because of repeated writes; `None` if it may begin now.
    pub fn pause(&self, now: Instant) -> Option<Duration> {
        Some((self.written? + gap(self.writes)).saturating_duration_since(now)).filter(|pause| !pause.is_zero())
    }

    /// Records the outcome of a reconciliation. Returns the counts, and when to reconcile again even if nothing
    /// changes. If that time is `None`, the caller can drop this `Pacing`.
    pub fn done(&mut self, outcome: Outcome, now: Instant) -> (Streak, Option<Instant>) {
        let failures = std::mem::take(&mut self.failures);
        match outcome {
            Outcome::Kept if self.quiet_at().is_some_and(|at| at <= now) => (self.writes, self.written) = (0, None),
            Outcome::Kept => {}
            Outcome::Wrote => (self.writes, self.written) = (self.writes + 1, Some(now)),
            Outcome::Failed => self.failures = failures.saturating_add(1),
        }
        let (recovered_from, again) = match self.failures {
            0 => (failures, self.quiet_at()),
            failures => (0, Some(now + RETRY_BACKOFF.after(failures))),
        };
        (Streak { failures: self.failures, recovered_from, writes: self.writes }, again)
    }

    /// When the writes no longer count as consecutive.
    fn quiet_at(&self) -> Option<Instant> {
        self.written.map(|at| at + QUIET.max(2 * gap(self.writes)))
    }
}

/// The delay that is required after `writes` consecutive writes.
fn gap(writes: u32) -> Duration {
    WRITE_BACKOFF.after(writes.saturating_sub(FREE_WRITES))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Another controller reverts each write at once, for `time`. Returns the number of writes.
    fn writes_against_another_controller(time: Duration) -> u32 {
        let (start, mut pacing) = (Instant::now(), Pacing::default());
        let mut now = start;
        while now <= start + time && pacing.writes < 1000 {
            pacing.done(Outcome::Wrote, now);
            now += pacing.pause(now).unwrap_or_default();
        }
        pacing.writes
    }

    #[test]
    fn a_controller_that_reverts_each_write_at_once_causes_few_writes() {
        assert!(writes_against_another_controller(Duration::from_secs(30)) <= 12);
        let in_a_day = writes_against_another_controller(Duration::from_hours(24));
        assert!(in_a_day <= 110, "one in a thousand seconds at last");
    }

    #[test]
    fn a_change_is_handled_at_once_in_spite_of_failures() {
        let (now, mut pacing) = (Instant::now(), Pacing::default());
        for (failures, pause) in [(1, 5), (2, 10), (3, 20)] {
            let (streak, again) = pacing.done(Outcome::Failed, now);
            assert_eq!((streak.failures, again), (failures, Some(now + Duration::from_millis(pause))));
        }
        assert_eq!(pacing.pause(now), None);
        let (streak, again) = pacing.done(Outcome::Kept, now);
        assert_eq!((streak.recovered_from, again), (3, None), "a Service that needs nothing more is forgotten");
    }

    #[test]
    fn pauses_grow_to_a_thousand_seconds() {
        let retries = [1, 3, 100].map(|failures| RETRY_BACKOFF.after(failures).as_millis());
        assert_eq!(retries, [5, 20, 1_000_000]);
        assert_eq!([0, 2, 3, 4, 100].map(|writes| gap(writes).as_millis()), [0, 0, 100, 200, 1_000_000]);
    }

    #[test]
    fn writes_far_apart_cost_no_pause_and_are_forgotten() {
        let (start, mut pacing) = (Instant::now(), Pacing::default());
        for hour in 0..5 {
            let now = start + Duration::from_hours(hour);
            assert_eq!(pacing.pause(now), None);
            let (streak, again) = pacing.done(Outcome::Wrote, now);
            assert_eq!((streak.writes, again), (1, Some(now + QUIET)));
            assert_eq!(pacing.done(Outcome::Kept, now + QUIET).1, None);
        }
    }
}
