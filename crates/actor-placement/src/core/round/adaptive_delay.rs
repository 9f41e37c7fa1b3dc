//! Debounces changes of a namespace's table of actor hosts: decides how long they are collected before a *round* (LOCK,
//! UPDATE, UNLOCK) sends the new table to the sidecars.
//!
//! In a quiet namespace the first change starts a round at once. During a burst the delay grows from round to round, up
//! to 1 s, but ends early when the changes pause. The delay is also cut short with the aim of removing a host
//! that left from the table within [`DEPARTURE_BOUND`].

use std::time::Duration;

use crate::core::moment::Moment;

/// Target for how long a host stays in the table after it left, including the LOCK phase. Slow sidecars or a round that
/// is still running can make it longer.
const DEPARTURE_BOUND: Duration = Duration::from_secs(1);
/// A namespace without changes for this long is quiet.
const QUIET: Duration = Duration::from_secs(1);
/// Delay before the first, second and every further round of a burst.
const STEPS: [Duration; 3] = [Duration::ZERO, Duration::from_millis(250), Duration::from_secs(1)];
/// Minimum part of [`DEPARTURE_BOUND`] that is reserved for the LOCK phase.
const LEAST_MARGIN: Duration = Duration::from_millis(10);
/// From this many pending changes on, their rate shows how long a pause must be to end the burst.
const MANY: u32 = 8;
/// That pause is this many times the mean time between two changes.
const GAPS: u32 = 5;

#[derive(Clone, Debug, Default)]
pub(in crate::core) struct AdaptiveDelay {
    /// Index of the current delay in [`STEPS`].
    step: usize,
    last_change: Option<Moment>,
    /// The time of the first change since the start of the last round, and the number of changes since then.
    pending: Option<(Moment, u32)>,
    /// Part of [`DEPARTURE_BOUND`] that is reserved for the LOCK phase, estimated from the last round.
    margin: Duration,
}

impl AdaptiveDelay {
    /// Records a change of the hosts. After a quiet period, this resets the delay to zero.
    pub fn changed(&mut self, now: Moment) {
        if self.last_change.is_none_or(|last| now - last >= QUIET) {
            self.step = 0;
        }
        self.last_change = Some(now);
        self.pending = Some(self.pending.map_or((now, 1), |(first, count)| (first, count.saturating_add(1))));
    }

    /// Records that a round has started, so that the next one of this burst is delayed longer.
    pub fn started(&mut self) {
        self.step = (self.step + 1).min(STEPS.len() - 1);
        self.pending = None;
    }

    /// Records how long the LOCK phase took, as an estimate for the next one.
    pub fn locked(&mut self, lock_took: Duration) {
        self.margin = (lock_took * 5 / 4 + LEAST_MARGIN).min(DEPARTURE_BOUND / 2);
    }

    /// When the next round may start. `oldest` is the time of the oldest pending change, and `oldest_departure` the
    /// earliest time at which a host left or lost actor types.
    pub fn due(&self, oldest: Moment, oldest_departure: Option<Moment>) -> Moment {
        let step = STEPS[self.step];
        let paused = self.last_change.unwrap_or(oldest) + self.pause().min(step / 2);
        let due = (oldest + step).min(paused);
        match oldest_departure {
            Some(left) => due.min(left + DEPARTURE_BOUND.saturating_sub(self.margin.max(LEAST_MARGIN))),
            None => due,
        }
    }

    /// The time without a change that ends a dense burst, as when all sidecars reconnect. It is at least as long as a
    /// LOCK phase, so that expensive rounds stay rare. Unlimited while too few changes are pending to tell their rate.
    fn pause(&self) -> Duration {
        let Some(((first, count @ MANY..), last)) = self.pending.zip(self.last_change) else { return Duration::MAX };
        ((last - first) * GAPS / (count - 1)).max(self.margin).max(LEAST_MARGIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::at(Duration::from_millis(ms))
    }

    #[test]
    fn the_first_change_of_a_quiet_namespace_is_due_at_once() {
        let mut wait = AdaptiveDelay::default();
        wait.changed(at(5000));
        assert_eq!(wait.due(at(5000), None), at(5000));
        wait.started();
        wait.changed(at(6000));
        assert_eq!(wait.due(at(6000), None), at(6000));
    }

    #[test]
    fn the_wait_grows_under_a_burst_and_ends_when_changes_pause() {
        let mut wait = AdaptiveDelay::default();
        wait.changed(at(0));
        wait.started();
        wait.changed(at(10));
        assert_eq!(wait.due(at(10), None), at(135));
        wait.changed(at(200));
        assert_eq!(wait.due(at(10), None), at(260));
        wait.started();
        wait.changed(at(300));
        assert_eq!(wait.due(at(300), None), at(800));
    }

    #[test]
    fn a_dense_burst_ends_after_five_of_its_gaps_but_not_within_a_lock_phase() {
        let due_after = |changes: u64, lock_ms| {
            let mut wait = AdaptiveDelay::default();
            wait.changed(at(0));
            wait.started();
            wait.started();
            wait.locked(Duration::from_millis(lock_ms));
            (1..=changes).for_each(|change| wait.changed(at(change * 10)));
            wait.due(at(10), None)
        };
        assert_eq!([due_after(7, 0), due_after(8, 0), due_after(8, 200)], [at(570), at(130), at(340)]);
    }

    #[test]
    fn a_departure_is_due_early_enough_for_its_lock_phase() {
        let mut wait = AdaptiveDelay::default();
        for ms in 0..5 {
            wait.changed(at(ms));
            wait.started();
        }
        wait.locked(Duration::from_millis(100));
        wait.changed(at(900));
        assert_eq!(wait.due(at(0), Some(at(0))), at(865));
    }
}
