//! Computes by when a webhook request must be answered.
//!
//! The Kubernetes API server sends its timeout as `?timeout=`. That timeout starts before it connects, so the response
//! must come earlier by a margin. Without `?timeout=`, as in requests to conversion webhooks, a default applies.

use std::time::Duration;

use literals::duration::GoDuration;
use tokio::time::Instant;

/// The longest timeout that the API server allows for webhooks. It is also the default for requests without one.
const MAX_LIMIT: Duration = Duration::from_secs(30);
/// The margin is the timeout divided by this, clamped between [`MIN_MARGIN`] and [`MAX_MARGIN`].
const MARGIN_PART: u32 = 10;
const MIN_MARGIN: Duration = Duration::from_millis(100);
const MAX_MARGIN: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deadline {
    /// The handler should answer by this time, which is one margin before the API server's timeout. Reading the body
    /// stops then.
    pub decide_by: Instant,
    /// At this time, half a margin later, the server drops the handler and answers 504 itself.
    pub cut_off: Instant,
}

impl Deadline {
    /// The deadline of a request that began at `start` and has the query string `query`.
    pub fn of(query: Option<&str>, start: Instant) -> Self {
        let given = query.into_iter().flat_map(|query| query.split('&')).find_map(|pair| pair.strip_prefix("timeout="));
        let given = given.and_then(|text| text.parse::<GoDuration>().ok()).and_then(GoDuration::to_std);
        let time = given.filter(|time| !time.is_zero()).map_or(MAX_LIMIT, |time| time.min(MAX_LIMIT));
        let margin = (time / MARGIN_PART).clamp(MIN_MARGIN, MAX_MARGIN);
        Self { decide_by: start + time.saturating_sub(margin), cut_off: start + time.saturating_sub(margin / 2) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answer_comes_before_the_api_server_gives_up() {
        let start = Instant::now();
        for (query, decide_by, cut_off) in [
            (Some("timeout=10s"), 9_000, 9_500),
            (Some("a=b&timeout=1s"), 900, 950),
            (Some("timeout=2500ms"), 2_250, 2_375),
            (Some("timeout=50ms"), 0, 0),
            (Some("timeout=10h"), 29_000, 29_500),
            (Some("timeout=-1s"), 29_000, 29_500),
            (Some("timeout=soon"), 29_000, 29_500),
            (None, 29_000, 29_500),
        ] {
            let deadline = Deadline::of(query, start);
            let after = |instant: Instant| instant.duration_since(start).as_millis();
            assert_eq!((after(deadline.decide_by), after(deadline.cut_off)), (decide_by, cut_off), "{query:?}");
        }
    }
}
