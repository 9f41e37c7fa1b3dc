//! The timeouts with which the scheduler detects and handles the loss of a leader or follower. They depend on each
//! other, so they are kept together.

use std::time::Duration;

/// Interval of the hub's periodic checks: of the leadership, of connections and streams, and for jobs that have become
/// due because the wall clock was set.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Idle timeout of a connection between the leader and a follower. Followers send a heartbeat every `CHECK_INTERVAL`.
pub const SILENCE_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long a leader waits for a lost follower to report its streams again, before it repeats their deliveries.
pub const HOLD: Duration = Duration::from_millis(3100);
/// How long a new leader waits for replicas to report their streams, before it delivers jobs that may already be in
/// flight there. By then each replica has closed its silent connection to the previous leader, and has had time to open
/// a new one.
pub const FIRST_HOLD: Duration = Duration::from_millis(2500);
/// Interval at which the leader asks its followers for their clocks and free space.
pub const SURVEY_INTERVAL: Duration = Duration::from_millis(500);
/// If a follower's answer to a survey takes this long, the clock reading in it is ignored.
pub const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);
/// A follower that had no contact with a leader for this long counts as having been away. Streams of its sidecars may
/// then still break until this long after its return.
pub const ABSENCE: Duration = Duration::from_secs(3);
const _: () = assert!(SILENCE_TIMEOUT.as_millis() + CHECK_INTERVAL.as_millis() < FIRST_HOLD.as_millis());
