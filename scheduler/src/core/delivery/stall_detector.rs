//! Detects whether a sidecar reads its stream.

use std::mem;
use std::time::Duration;

/// If a connection takes no delivery for this time while some wait, the sidecar does not read.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// The queue between this replica and the connection of a sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueState {
    /// The connection has taken all deliveries and waits for more.
    Empty,
    /// Deliveries wait. The number counts those that the connection has taken.
    Waiting(u64),
}

/// Whether the sidecar reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadState {
    /// The connection has taken all deliveries.
    Idle,
    /// The connection has taken all deliveries after it was stalled.
    Resumed,
    /// The connection may still take the deliveries that wait.
    Busy,
    /// The sidecar does not read, so waiting deliveries go to other streams. This is returned repeatedly, because the
    /// leader sends deliveries until it learns of it.
    Stalled,
}

/// Watches one connection. Times are uptimes.
#[derive(Debug)]
pub struct StallDetector {
    queue: QueueState,
    /// When the queue got this state.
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
