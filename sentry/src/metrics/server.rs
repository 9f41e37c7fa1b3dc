//! Metrics of connections and handshakes, read at each scrape.

use std::sync::{Arc, OnceLock};

use grpc_server::Admission;
use identity::server::Counters;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

/// The collector of these metrics. It exports nothing until `show` has given it the counters of the started server.
#[derive(Debug, Clone, Default)]
pub(super) struct ServerMetrics(Arc<OnceLock<Server>>);

#[derive(Debug)]
struct Server {
    handshakes: Arc<Counters>,
    connections: Admission,
}

impl ServerMetrics {
    pub(super) fn show(&self, handshakes: Arc<Counters>, connections: Admission) {
        // A process starts one server, so there is no earlier value.
        let _is_first = self.0.set(Server { handshakes, connections });
    }
}

impl Collector for ServerMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Some(Server { handshakes, connections }) = self.0.get() else { return Ok(()) };
        let open = i64::try_from(connections.connections()).unwrap_or(i64::MAX);
        let in_flight = i64::try_from(handshakes.in_flight()).unwrap_or(i64::MAX);
        for (name, help, value) in [
            ("dapr_sentry_connections", "Open connections", open),
            ("dapr_sentry_handshakes", "Running TLS handshakes", in_flight),
        ] {
            let gauge = ConstGauge::new(value);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        let admission = connections.counters();
        for (name, help, value) in [
            (
                "dapr_sentry_connections_displaced",
                "Connections closed to make room for new ones",
                admission.displaced(),
            ),
            (
                "dapr_sentry_connections_refused",
                "Connections refused because all others were busy",
                admission.refused_for_peer(),
            ),
            (
                "dapr_sentry_connection_protocol_errors",
                "Connections that were ended because the peer broke a rule or a limit of HTTP/2",
                admission.protocol_errors(),
            ),
            (
                "dapr_sentry_handshakes_displaced",
                "TLS handshakes closed because there were too many",
                handshakes.displaced(),
            ),
            ("dapr_sentry_handshakes_failed", "TLS handshakes that one side refused", handshakes.failed()),
            ("dapr_sentry_handshakes_timed_out", "TLS handshakes that timed out", handshakes.timed_out()),
        ] {
            let counter = ConstCounter::new(value);
            counter.encode(encoder.encode_descriptor(name, help, None, counter.metric_type())?)?;
        }
        Ok(())
    }
}
