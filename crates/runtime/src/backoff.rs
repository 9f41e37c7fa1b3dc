//! Exponential backoff after failures.
//!
//! The delay depends only on the number of failures. So a work queue needs just one counter per object, whereas the
//! crate `backon` would need an iterator with its own settings and random state.

use std::time::Duration;

/// A delay that doubles with each consecutive failure. It is deterministic, so callers add their own jitter.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    /// Pause after the first failure.
    pub first: Duration,
    /// Limit that no pause exceeds.
    pub longest: Duration,
}

impl Backoff {
    /// Pause after this many failures in a row; zero if there was none.
    pub fn after(self, failures: u32) -> Duration {
        match failures.checked_sub(1) {
            None => Duration::ZERO,
            Some(doublings) => self.first.saturating_mul(2_u32.saturating_pow(doublings)).min(self.longest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_mins(1) };
        let pauses = [0, 1, 2, 3, 6, 7, u32::MAX].map(|failures| backoff.after(failures).as_secs());
        assert_eq!(pauses, [0, 1, 2, 4, 32, 60, 60]);
    }
}
