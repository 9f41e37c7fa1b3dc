//! Debounces changes of a namespace's table of actor hosts: decides how long they are collected before a *round* (LOCK,
//! UPDATE, UNLOCK) sends the new table to the sidecars.
//!
//! In a quiet namespace the first change starts a round at once. During a burst the delay grows from round to round, up
//! to 1 s, but ends early when no change arrives for half of it. The delay is also cut short with the aim of removing a
//! host that left from the table within [`DEPARTURE_BOUND`].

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

#[derive(Clone, Debug, Default)]
pub(in crate::core) struct AdaptiveDelay {
    /// Index of the current delay in [`STEPS`].
    step: usize,
    last_change: Option<Moment>,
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
    }

    /// Records that a round has started, so that the next one of this burst is delayed longer.
    pub fn started(&mut self) {
        self.step = (self.step + 1).min(STEPS.len() - 1);
    }

    /// Records how long the LOCK phase took, as an estimate for the next one.
    pub fn locked(&mut self, lock_took: Duration) {
        self.margin = (lock_took * 5 / 4 + LEAST_MARGIN).min(DEPARTURE_BOUND / 2);
    }

    /// When the next round may start. `oldest` is the time of the oldest pending change, and `oldest_departure` the
    /// earliest time at which a host left or lost actor types.
    pub fn due(&self, oldest: Moment, oldest_departure: Option<Moment>) -> Moment {
        let step = STEPS[self.step];
        let paused = self.last_change.unwrap_or(oldest) + step / 2;
        let due = (oldest + step).min(paused);
        match oldest_departure {
            Some(left) => due.min(left + DEPARTURE_BOUND.saturating_sub(self.margin.max(LEAST_MARGIN))),
            None => due,
        }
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
