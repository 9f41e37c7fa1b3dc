//! The wall clock, and its comparison with the API server's clock.
//!
//! A clock may jump, for example when a machine resumes. A certificate or a rotation step with the wrong time has
//! lasting effects, so sentry pauses both while the two clocks differ by more than the allowed skew. The steps of a
//! root rotation use the API server's clock, because the clocks of two replicas may differ by twice that skew.

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use http::{HeaderMap, header};
use parking_lot::Mutex;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

/// The current time in Unix seconds. Returns 0 if the clock is before 1970, which every validity check refuses.
pub fn unix_now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).ok().and_then(|since| i64::try_from(since.as_secs()).ok()).unwrap_or(0)
}

/// An estimate of the API server's clock, from the `Date` header of its last response. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub struct ApiClock(Arc<Mutex<Option<ServerTime>>>);

#[derive(Debug, Clone, Copy)]
struct ServerTime {
    date: i64,
    /// When the response arrived, by a monotonic clock.
    at: Instant,
}

impl ApiClock {
    /// Updates the estimate from the `Date` header of a response of the API server.
    pub fn observe(&self, headers: &HeaderMap) {
        let date = headers.get(header::DATE).and_then(|date| date.to_str().ok());
        if let Some(date) = date.and_then(|date| OffsetDateTime::parse(date, &Rfc2822).ok()) {
            *self.0.lock() = Some(ServerTime { date: date.unix_timestamp(), at: Instant::now() });
        }
    }

    /// The API server's time, in Unix seconds. Before the first response it is this machine's.
    pub fn now(&self) -> i64 {
        unix_now() - self.ahead()
    }

    /// Seconds by which this machine's clock is ahead of the API server's, negative if it is behind; 0 before the first
    /// response.
    pub fn ahead(&self) -> i64 {
        let last = *self.0.lock();
        last.map_or(0, |last| {
            let passed = i64::try_from(last.at.elapsed().as_secs()).unwrap_or(i64::MAX);
            unix_now() - last.date.saturating_add(passed)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_difference_comes_from_the_date_of_a_response() {
        let clock = ApiClock::default();
        assert_eq!(clock.ahead(), 0);
        clock.observe(&HeaderMap::from_iter([(header::DATE, "Thu, 01 Jan 1970 00:10:00 GMT".parse().unwrap())]));
        let expected = unix_now() - 600;
        assert!((expected - 1..=expected + 1).contains(&clock.ahead()), "{}", clock.ahead());
        clock.observe(&HeaderMap::new());
        clock.observe(&HeaderMap::from_iter([(header::DATE, "yesterday".parse().unwrap())]));
        assert!(clock.ahead() > 600, "an invalid date is ignored");
    }
}
