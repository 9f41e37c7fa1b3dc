//! Counts and logs what the limits refuse.

use std::error::Error as _;
use std::net::{IpAddr, SocketAddr};

use client_limits::log_limiter::LoggedCounter;

use crate::pool::Tenant;

/// Numbers of refused and closed connections, and of refused requests, since the start.
#[derive(Debug, Default)]
pub struct Counters {
    refused_for_peer: LoggedCounter,
    refused_in_total: LoggedCounter,
    refused_requests: LoggedCounter,
    displaced: LoggedCounter,
    protocol_errors: LoggedCounter,
}

impl Counters {
    /// Connections refused because their peer had too many. On a server for clients without certificates, this counts
    /// the refusals at the total limit too.
    pub fn refused_for_peer(&self) -> u64 {
        self.refused_for_peer.get()
    }

    /// Connections refused because few were free, and their namespace had more than its share.
    pub fn refused_in_total(&self) -> u64 {
        self.refused_in_total.get()
    }

    /// Requests refused because their namespace had too many unfinished ones, or too many bytes still arriving.
    pub fn refused_requests(&self) -> u64 {
        self.refused_requests.get()
    }

    /// Connections of clients without certificates that were closed in favour of newer ones.
    pub fn displaced(&self) -> u64 {
        self.displaced.get()
    }

    /// Connections that this server has ended because the peer broke a rule or a limit of HTTP/2.
    pub fn protocol_errors(&self) -> u64 {
        self.protocol_errors.get()
    }

    /// Logs why a connection broke, and counts it if this server has ended it for a protocol error.
    pub(crate) fn note_break(&self, error: &hyper::Error, remote: SocketAddr) {
        let ours =
            error.source().and_then(|cause| cause.downcast_ref::<h2::Error>()).filter(|cause| cause.is_library());
        let Some(error) = ours else { return tracing::debug!(%error, %remote, "connection broke") };
        if let Some(left_out) = self.protocol_errors.add() {
            tracing::warn!(%error, %remote, left_out, "connection ended: the peer broke a rule or a limit of HTTP/2");
        }
    }

    pub(crate) fn refuse_for_peer(&self, peer: Option<&str>, address: IpAddr) {
        if let Some(left_out) = self.refused_for_peer.add() {
            tracing::warn!(peer, %address, left_out, "connection refused: the peer has too many connections");
        }
    }

    pub(crate) fn refuse_in_total(&self, tenant: &Tenant, connections: usize) {
        if let Some(left_out) = self.refused_in_total.add() {
            tracing::warn!(
                ?tenant,
                connections,
                left_out,
                "connection refused: its namespace has too many connections"
            );
        }
    }

    /// Counts and logs a refused request. `bytes` is the size of the tenant's partly received requests, or `None` if
    /// the limit on the number of requests was the reason.
    pub(crate) fn refuse_request(&self, tenant: &Tenant, bytes: Option<usize>) {
        if let Some(left_out) = self.refused_requests.add() {
            tracing::warn!(?tenant, bytes, left_out, "request refused: its namespace has too many unfinished requests");
        }
    }

    pub(crate) fn displace(&self, newcomer: IpAddr) {
        if let Some(left_out) = self.displaced.add() {
            tracing::warn!(%newcomer, left_out, "too many connections, closed one in favour of a newer one");
        }
    }
}
