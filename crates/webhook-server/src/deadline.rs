//! When a request must be answered.
//!
//! The API server sends its time limit as `?timeout=`. The limit starts before it connects, so the answer must come
//! earlier by a margin. Without `?timeout=`, which is missing for conversions, a default applies.

use std::time::Duration;

use literals::duration::GoDuration;
use tokio::time::Instant;

/// Longest limit that the API server allows for webhooks. Also the default.
const MAX_LIMIT: Duration = Duration::from_secs(30);
/// The margin is this part of the limit, between these bounds.
const MARGIN_PART: u32 = 10;
const MIN_MARGIN: Duration = Duration::from_millis(100);
const MAX_MARGIN: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deadline {
    /// The handler must answer before this time.
    pub decide_by: Instant,
    /// The server answers instead at this time, half a margin later.
    pub cut_off: Instant,
}

impl Deadline {
    /// `query`: query string of the request. `start`: when the request began.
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
