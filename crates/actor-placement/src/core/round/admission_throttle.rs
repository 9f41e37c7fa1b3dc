//! Rate-limits how often *queued* streams, which wait for a table of actor hosts, are admitted between the *rounds*
//! that send new tables. The start of a round admits them regardless of this limit.
//!
//! A client may open streams at any rate. In a large namespace, it takes milliseconds to find the streams that can be
//! admitted and to encode the table for them, and other namespaces wait meanwhile. So admission runs in batches, and
//! streams that open together share one encoded table.

use std::time::Duration;

use crate::core::moment::Moment;

/// Table bytes for each millisecond of pause between two admission passes. For example, a table of 80 KiB allows one
/// pass in 10 ms, and one below 8 KiB is not throttled.
const BYTES_PER_MS: usize = 8 << 10;

#[derive(Clone, Debug, Default)]
pub(in crate::core) struct AdmissionThrottle {
    /// Earliest time of the next admission pass.
    next: Option<Moment>,
    /// Whether a pass was requested and denied since the last one.
    is_awaited: bool,
}

impl AdmissionThrottle {
    /// Whether an admission pass may run now. If so, the next pause begins. If not, [`AdmissionThrottle::due`] returns
    /// when to try again.
    pub fn may_enter(&mut self, now: Moment, table_bytes: usize) -> bool {
        if self.next.is_some_and(|next| now < next) {
            self.is_awaited = true;
            return false;
        }
        let pause = Duration::from_millis(u64::try_from(table_bytes / BYTES_PER_MS).unwrap_or(u64::MAX));
        *self = Self { next: (!pause.is_zero()).then(|| now + pause), is_awaited: false };
        true
    }

    /// When to retry a denied pass. `None` if no pass was denied since the last one that ran.
    pub fn due(&self) -> Option<Moment> {
        self.next.filter(|_| self.is_awaited)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::at(Duration::from_millis(ms))
    }

    #[test]
    fn new_streams_of_a_large_namespace_wait_for_each_other() {
        let mut throttle = AdmissionThrottle::default();
        assert!(throttle.may_enter(at(0), 10 * BYTES_PER_MS));
        assert_eq!(throttle.due(), None, "nobody came since");
        assert!(!throttle.may_enter(at(9), 10 * BYTES_PER_MS));
        assert_eq!(throttle.due(), Some(at(10)));
        assert!(throttle.may_enter(at(10), 10 * BYTES_PER_MS));
        assert_eq!(throttle.due(), None);
    }

    #[test]
    fn new_streams_of_a_small_namespace_never_wait() {
        let mut throttle = AdmissionThrottle::default();
        assert!((0..3).all(|_| throttle.may_enter(at(0), BYTES_PER_MS - 1)));
    }
}
