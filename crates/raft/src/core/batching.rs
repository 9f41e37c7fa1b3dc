//! Decides how long the leader batches entries for a *spare* follower, which is one that the quorum does not need.
//!
//! A follower spends far more on each message and its fsync than on the entries in it. So while the other members keep
//! committing, a spare follower gets many entries in one message. The delay ends as soon as commits stall.

use std::time::Duration;

use super::Moment;

/// Longest time between two batches.
const LONGEST: Duration = Duration::from_millis(50);
/// A batch is sent immediately once it has this many entries, or `FULL_BYTES` bytes. So a follower that is far behind
/// is never delayed.
const FULL_ENTRIES: u64 = 48;
const FULL_BYTES: u64 = 256 << 10;

/// The leader's log at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Index of the last entry.
    pub last: u64,
    /// Index of the last committed entry.
    pub committed: u64,
    /// Size of the entries that the follower lacks.
    pub lacking_bytes: u64,
}

/// The delay between two batches for one follower.
#[derive(Debug)]
pub struct BatchDelay {
    until: Moment,
    /// Index of the follower's last entry.
    matched: u64,
    /// Index of the leader's last entry at the previous poll.
    appended: u64,
}

impl BatchDelay {
    /// Polling interval. An entry that one poll sees and that is still uncommitted at the next ends the delay, unless
    /// the follower already has it.
    pub const STEP: Duration = Duration::from_millis(5);

    /// Starts the delay that follows a batch. The batch was sent at `sent`, and the follower has acknowledged it up to
    /// the index `matched`.
    pub fn after(sent: Moment, matched: u64) -> Self {
        Self { until: sent + LONGEST, matched, appended: 0 }
    }

    /// Polls the delay. Returns true if the leader should wait another [`Self::STEP`], and false if it should send now.
    pub fn goes_on(&mut self, now: Moment, log: Progress) -> bool {
        let awaited = std::mem::replace(&mut self.appended, log.last);
        let is_late = awaited > log.committed.max(self.matched);
        let is_full = log.last.saturating_sub(self.matched) >= FULL_ENTRIES || log.lacking_bytes >= FULL_BYTES;
        now < self.until && !is_late && !is_full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of steps that the delay after entry 100 lasts. `log` gives the last and the committed index at each.
    fn steps(lacking_bytes: u64, log: impl Fn(u64) -> (u64, u64)) -> u32 {
        let mut delay = BatchDelay::after(Moment::ZERO, 100);
        let ends = |step: &u32| {
            let (last, committed) = log((*step).into());
            !delay.goes_on(BatchDelay::STEP * *step, Progress { last, committed, lacking_bytes })
        };
        (0..1000).find(ends).expect("every delay ends")
    }

    #[test]
    fn a_follower_rests_for_50_ms_while_the_others_commit() {
        assert_eq!(steps(0, |step| (101 + step, 100 + step)), 10);
        assert_eq!(steps(0, |_| (100, 99)), 10, "nothing waits for this follower");
    }

    #[test]
    fn a_follower_is_woken_one_step_after_an_entry_that_the_others_do_not_commit() {
        assert_eq!(steps(0, |step| (101 + step.min(3), 100 + step.min(3))), 4);
    }

    #[test]
    fn a_follower_that_lacks_a_full_batch_does_not_rest() {
        assert_eq!(steps(0, |_| (100 + FULL_ENTRIES, 100 + FULL_ENTRIES)), 0);
        assert_eq!(steps(FULL_BYTES, |_| (101, 101)), 0);
    }
}
