//! Decides when the time for rolling back an upgrade is over, so that the store may be raised to a format that the
//! earlier release cannot read.

use std::time::Duration;

/// How long the window stays open after this process has first seen all replicas upgraded.
const OPEN_FOR: Duration = Duration::from_hours(24);

/// Measures how long all replicas have been running the new release. Times are process uptimes.
#[derive(Debug, Default)]
pub struct RollbackWindow {
    upgraded_since: Option<Duration>,
}

impl RollbackWindow {
    /// Takes the result of a survey of the replicas, and returns whether the format may be raised now.
    ///
    /// `Some(false)` restarts the wait. `None` means that a replica did not answer: the window then stays open, but the
    /// wait continues.
    pub fn has_closed(&mut self, are_all_upgraded: Option<bool>, now: Duration) -> bool {
        if are_all_upgraded == Some(false) {
            self.upgraded_since = None;
        }
        are_all_upgraded == Some(true) && now.saturating_sub(*self.upgraded_since.get_or_insert(now)) >= OPEN_FOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_day_begins_anew_after_a_rollback_but_not_after_a_restart() {
        let mut rollback_window = RollbackWindow::default();
        let seen = [(Some(true), 0), (Some(false), 5), (Some(true), 6), (Some(true), 29), (None, 30), (Some(true), 31)];
        let closed = seen.map(|(upgraded, hours)| rollback_window.has_closed(upgraded, Duration::from_hours(hours)));
        assert_eq!(closed, [false, false, false, false, false, true]);
    }
}
