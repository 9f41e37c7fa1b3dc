//! Decides when to renew the service's certificate (its SVID): after half of its lifetime by the wall clock. A
//! certificate that is not valid yet is renewed at once, because that means that the clock was ahead when it was
//! signed.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::leaf::Validity;

/// Returns how long to wait before the next check, at most `longest`; zero if the SVID must be renewed now.
pub(super) fn until_next_check(now: SystemTime, svid: Validity, longest: Duration) -> Duration {
    let Validity { not_before, not_after } = svid;
    if now < at(not_before) {
        return Duration::ZERO;
    }
    at(i64::midpoint(not_before, not_after)).duration_since(now).unwrap_or(Duration::ZERO).min(longest)
}

/// Whether `now` is after `not_after`, which is in Unix seconds. At exactly `not_after`, the certificate is still
/// valid.
pub(super) fn expired(now: SystemTime, not_after: i64) -> bool {
    at(not_after) < now
}

fn at(seconds: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    #[test]
    fn an_svid_is_valid_through_its_last_second() {
        assert!(!expired(at(2000), 2000));
        assert!(expired(at(2001), 2000));
        assert!(expired(at(1), -5));
    }

    #[test]
    fn an_svid_is_renewed_after_half_of_its_life() {
        let wait = |now, not_before, not_after| until_next_check(at(now), Validity { not_before, not_after }, MINUTE);
        assert_eq!([1000, 1490, 1500, 9999].map(|now| wait(now, 1000, 2000).as_secs()), [60, 10, 0, 0]);
        assert_eq!(wait(1000, -4000, 2000), Duration::ZERO);
        assert_eq!(wait(1000, i64::MAX - 2, i64::MAX), Duration::ZERO);
    }

    #[test]
    fn an_svid_from_a_clock_that_was_ahead_is_renewed_at_once() {
        let svid = Validity { not_before: 1000, not_after: 2000 };
        assert_eq!(until_next_check(at(999), svid, MINUTE), Duration::ZERO);
    }
}
