//! Limits how often queued streams are looked at, and get the current table, outside a round.
//!
//! A client may open streams at any rate. In a large namespace, finding those that can be admitted and encoding the
//! table for them take milliseconds, in which other namespaces wait. So streams that open together share a table.

use std::time::Duration;

use crate::core::moment::Moment;

/// With a table of this size, queued streams are looked at once in a millisecond; with a larger one less often.
const BYTES_PER_MS: usize = 8 << 10;

#[derive(Clone, Debug, Default)]
pub(in crate::core) struct AdmissionThrottle {
    /// Queued streams are not looked at before.
    next: Option<Moment>,
    /// Something has happened since they were looked at.
    is_awaited: bool,
}

impl AdmissionThrottle {
    /// Whether queued streams may be looked at now. If not, [`AdmissionThrottle::due`] returns when.
    pub fn may_enter(&mut self, now: Moment, table_bytes: usize) -> bool {
        if self.next.is_some_and(|next| now < next) {
            self.is_awaited = true;
            return false;
        }
        let pause = Duration::from_millis(u64::try_from(table_bytes / BYTES_PER_MS).unwrap_or(u64::MAX));
        *self = Self { next: (!pause.is_zero()).then(|| now + pause), is_awaited: false };
        true
    }

    /// `None` if nothing has happened since the last look, which would have the same result.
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
