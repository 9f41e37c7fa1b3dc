//! Detects when a sidecar stops reading its job stream, and when it resumes.

use std::mem;
use std::time::Duration;

/// A sidecar counts as stalled if its connection neither takes a delivery nor asks for one for this long.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// The state of the queue of deliveries for one sidecar's stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueState {
    /// The connection has taken all deliveries and waits for more.
    Empty,
    /// The connection is not asking for more deliveries, so any that are queued have to wait. Holds the total number
    /// that the connection has taken so far, which shows whether it makes progress.
    Waiting(u64),
}

/// The detector's verdict on whether the sidecar reads its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadState {
    /// The connection has taken all deliveries.
    Idle,
    /// The connection has taken all deliveries after it was stalled.
    Resumed,
    /// The connection is not waiting for more deliveries, but has made progress recently.
    Busy,
    /// The sidecar does not read, so its queued deliveries should go to other streams. This is returned at every check
    /// while the stall lasts, because the leader keeps sending deliveries until it learns of it.
    Stalled,
}

/// Watches the queue of one stream for progress. Times are process uptimes.
#[derive(Debug)]
pub struct StallDetector {
    queue: QueueState,
    /// When `queue` last changed.
    since: Duration,
    is_stalled: bool,
}

impl StallDetector {
    pub fn new(queue: QueueState, now: Duration) -> Self {
        Self { queue, since: now, is_stalled: false }
    }

    pub fn check(&mut self, queue: QueueState, now: Duration) -> ReadState {
        if queue == QueueState::Empty {
            return if mem::take(&mut self.is_stalled) { ReadState::Resumed } else { ReadState::Idle };
        }
        if queue != self.queue {
            (self.queue, self.since) = (queue, now);
        } else if self.is_stalled || now.saturating_sub(self.since) >= STALLED_AFTER {
            self.is_stalled = true;
            return ReadState::Stalled;
        }
        ReadState::Busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_takes_nothing_for_a_second_is_stalled_until_it_took_everything() {
        let mut detector = StallDetector::new(QueueState::Waiting(0), Duration::ZERO);
        for (queue, at, expected) in [
            (QueueState::Waiting(0), 900, ReadState::Busy),
            (QueueState::Waiting(1), 950, ReadState::Busy),
            (QueueState::Waiting(1), 1900, ReadState::Busy),
            (QueueState::Waiting(1), 1950, ReadState::Stalled),
            (QueueState::Waiting(1), 2200, ReadState::Stalled),
            (QueueState::Waiting(2), 2450, ReadState::Busy),
            (QueueState::Waiting(2), 2700, ReadState::Stalled),
            (QueueState::Empty, 2950, ReadState::Resumed),
            (QueueState::Empty, 3200, ReadState::Idle),
        ] {
            assert_eq!(detector.check(queue, Duration::from_millis(at)), expected, "after {at} ms");
        }
    }
}
