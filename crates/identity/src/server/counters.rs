//! Counters of handshakes, for metrics.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use client_limits::log_limiter::LoggedCounter;

/// Counts the handshakes of one listener.
#[derive(Debug, Default)]
pub struct Counters {
    in_flight: AtomicU64,
    pub(super) failed: LoggedCounter,
    timed_out: LoggedCounter,
    pub(super) displaced: LoggedCounter,
}

impl Counters {
    /// Number of handshakes in flight, including connections that still wait for the client's first byte. This is a
    /// gauge; the other values are counters that only grow.
    pub fn in_flight(&self) -> u64 {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Counts a handshake as in flight until the returned guard is dropped.
    pub(super) fn begin(&self) -> InFlight<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        InFlight(self)
    }

    /// Counts and logs a handshake that has timed out.
    pub(super) fn time_out(&self, remote: SocketAddr) {
        if let Some(left_out) = self.timed_out.add() {
            tracing::info!(%remote, left_out, "TLS handshake timed out");
        } else {
            tracing::debug!(%remote, "TLS handshake timed out");
        }
    }

    /// Number of handshakes that the client or the server rejected. Clients that just close the connection, or exceed
    /// the limit on bytes, are not counted.
    pub fn failed(&self) -> u64 {
        self.failed.get()
    }

    /// Number of handshakes that timed out.
    pub fn timed_out(&self) -> u64 {
        self.timed_out.get()
    }

    /// Number of handshakes that were aborted or refused because too many were in flight.
    pub fn displaced(&self) -> u64 {
        self.displaced.get()
    }
}

/// Guard that counts one handshake as in flight until it is dropped.
pub(super) struct InFlight<'a>(&'a Counters);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}
