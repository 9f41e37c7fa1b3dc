//! The phases of an HTTP connection, with the timeout of each.
//!
//! If the server is at its connection limit, a connection that is waiting for its client may be closed to make room for
//! a new one. A connection whose handler has read the body and is preparing the answer is not closed for a new one,
//! because its client may be the Kubernetes API server.

use std::time::Duration;

use client_limits::{Activity, Displaceable};

use crate::Limits;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The TLS handshake. The value says which new connections may replace this one. While the server is working, it is
    /// [`Displaceable::ForFairness`], which allows only those from an address with fewer connections. While the server
    /// waits for the client, it is [`Displaceable::Always`], which after `GRACE_PERIOD` allows all.
    Handshake(Displaceable),
    /// Waits for the next request.
    Idle,
    /// Reads the headers, after their first byte has arrived.
    Head,
    /// Reads the request body, or waits until the body fits into the server's memory budget.
    Body,
    /// The handler has read the body, and prepares the answer.
    Work,
    /// Sends the answer, as fast as the client reads it.
    Write,
}

impl Activity for Phase {
    const GRACE_PERIOD: Duration = Duration::from_secs(1);

    fn displaceable(self) -> Displaceable {
        match self {
            Self::Handshake(displaceable) => displaceable,
            Self::Work => Displaceable::Never,
            Self::Idle | Self::Head | Self::Body | Self::Write => Displaceable::Always,
        }
    }
}

impl Limits {
    /// The timeout of `phase`. `None` while the client is waiting for the server, which has its own deadlines.
    pub(crate) fn of(&self, phase: Phase) -> Option<Duration> {
        Some(match phase {
            Phase::Handshake(Displaceable::Always) => self.handshake,
            Phase::Idle => self.idle,
            Phase::Head => self.head,
            // The body's reader sends an error response after `body_arrives`. The added `write` is for clients that do
            // not read that response either.
            Phase::Body => self.body_arrives + self.write,
            Phase::Write => self.write,
            Phase::Handshake(_) | Phase::Work => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use client_limits::{Bounds, Holders, Newcomer};
    use tokio::time::Instant;

    use super::*;

    #[test]
    fn a_handshake_that_waits_for_the_server_is_not_closed_for_it() {
        let (limits, start) = (Limits::new(1, 2), Instant::now());
        let late = start + limits.handshake;
        let mut holders = Holders::<Phase, ()>::new(Bounds { total: 1, per_address: 1 });
        let newcomer =
            Newcomer { address: [10, 0, 0, 1].into(), amount: 1, activity: Phase::Handshake(Displaceable::Always) };
        let first = holders.admit(newcomer, start).id.unwrap();
        holders.set_activity(first, Phase::Handshake(Displaceable::ForFairness), start);
        holders.remove_overdue(late, |phase| limits.of(phase));
        assert_eq!(holders.admit(newcomer, late).id, None);
        holders.set_activity(first, Phase::Handshake(Displaceable::Always), start);
        assert!(holders.admit(newcomer, late).id.is_some());
    }
}
