//! Prometheus metrics of a webhook server: its connections and requests, and how often each limit was hit.

use std::sync::atomic::AtomicI64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The metrics of one server. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Counters {
    /// Open connections, including those in their TLS handshake.
    pub connections: Gauge<i64, AtomicI64>,
    /// Requests that are being read or answered.
    pub in_flight: Gauge<i64, AtomicI64>,
    /// Requests whose headers were read.
    pub requests: Counter,
    /// New connections that were closed because a connection limit was reached, and no other connection could be closed
    /// to make room.
    pub refused: Counter,
    /// Connections that were closed to make room for a new connection, or for another client's request body.
    pub displaced: Counter,
    /// Connections that were closed because their client was too slow.
    pub overdue: Counter,
    /// Requests whose body exceeded the limit.
    pub too_large: Counter,
    /// Requests that were refused because their body did not fit into the memory budget for all bodies in time.
    pub no_room: Counter,
    /// Requests that the handler did not answer in time.
    pub late: Counter,
}

impl Counters {
    /// Registers all metrics as `<prefix>_<name>`.
    pub fn register(&self, registry: &mut Registry, prefix: &str) {
        let gauges = [
            ("connections", "Open connections of the webhook", &self.connections),
            ("requests_in_flight", "Requests that are being read or answered", &self.in_flight),
        ];
        for (name, help, gauge) in gauges {
            registry.register(format!("{prefix}_{name}"), help, gauge.clone());
        }
        let counters = [
            ("requests", "Requests that reached the webhook", &self.requests),
            ("connections_refused", "New connections closed because all others were busy", &self.refused),
            ("connections_displaced", "Connections closed to make room for new ones", &self.displaced),
            ("connections_overdue", "Connections closed because their client was too slow", &self.overdue),
            ("bodies_too_large", "Request bodies above the limit", &self.too_large),
            ("bodies_without_room", "Request bodies that found no room in time", &self.no_room),
            ("requests_late", "Requests not answered in time", &self.late),
        ];
        for (name, help, counter) in counters {
            registry.register(format!("{prefix}_{name}"), help, counter.clone());
        }
    }
}
