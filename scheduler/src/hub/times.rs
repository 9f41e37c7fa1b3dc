//! Time limits for the loss of a leader or follower. They depend on each other.

use std::time::Duration;

/// Interval of regular checks: of the leadership, of connections and streams, and of the wall clock, which may be set.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A connection between replicas without messages for this time is closed. Followers send one at each check.
pub const SILENCE_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long a leader waits for a lost follower to report its streams again, before it repeats their deliveries.
pub const HOLD: Duration = Duration::from_millis(3100);
/// How long a new leader waits for replicas to report their streams, before it delivers jobs that may be under way
/// there. By then each has closed its silent connection to the last leader, and had time to open another one.
pub const FIRST_HOLD: Duration = Duration::from_millis(2500);
/// Interval at which the leader asks for the clocks and volumes of its followers. A slower answer tells no time.
pub const SURVEY_INTERVAL: Duration = Duration::from_millis(500);
pub const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);
/// If a follower was silent for so long, its streams may break until that much after its return.
pub const ABSENCE: Duration = Duration::from_secs(3);
const _: () = assert!(SILENCE_TIMEOUT.as_millis() + CHECK_INTERVAL.as_millis() < FIRST_HOLD.as_millis());
