//! Detects that the process was suspended: by a signal, by the cgroup freezer, or with its whole machine.
//!
//! A resumed process has outdated state. It may believe that it is still the leader, or that it may still serve
//! sidecars.

use std::time::Duration;

use crate::core::Moment;

/// A longer gap than this between two checks means that the process was suspended. It is also the time that a resumed
/// process is given to learn whether another replica leads.
const GAP: Duration = Duration::from_secs(1);

/// Detects suspensions from gaps between calls of `check`, which must therefore be called several times a second.
#[derive(Debug, Default)]
pub(super) struct SuspensionWatch {
    last_check: Option<Moment>,
    /// When the last suspension was detected.
    resumed: Moment,
}

impl SuspensionWatch {
    /// Returns the time since the previous check if it is so long that the process must have been suspended.
    pub fn check(&mut self, now: Moment) -> Option<Duration> {
        let gap = self.last_check.replace(now).map(|last| now - last).filter(|gap| *gap > GAP);
        if gap.is_some() {
            self.resumed = now;
        }
        gap
    }

    /// False shortly after a suspension, when this replica may not have heard of a new leader yet.
    pub fn is_up_to_date(&self, now: Moment) -> bool {
        now - self.resumed > GAP
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::at(Duration::from_millis(ms))
    }

    #[test]
    fn a_process_is_not_up_to_date_for_a_second_after_a_suspension() {
        let mut watch = SuspensionWatch::default();
        assert_eq!([1500, 1750, 2500].map(|ms| watch.check(at(ms))), [None; 3]);
        assert!(watch.is_up_to_date(at(2500)));
        assert_eq!(watch.check(at(9000)), Some(Duration::from_millis(6500)));
        assert_eq!(watch.check(at(9250)), None);
        assert!(!watch.is_up_to_date(at(10_000)) && watch.is_up_to_date(at(10_001)));
    }
}
