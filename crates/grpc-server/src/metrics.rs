//! Metrics of a server, read at each scrape. A service registers them with its own prefix.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::Admission;

impl Collector for Admission {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let help = "Open connections of sidecars";
        let open = encoder.encode_descriptor("connections", help, None, MetricType::Gauge)?;
        ConstGauge::new(i64::try_from(self.connections()).unwrap_or(i64::MAX)).encode(open)?;
        let help = "Used part of the limit for connections, or of a namespace's share of it if that is more";
        let used = encoder.encode_descriptor("connections_used_ratio", help, None, MetricType::Gauge)?;
        ConstGauge::new(self.used_ratio()).encode(used)?;
        let counters = self.counters();
        let help = "Connections refused because their peer, or all peers together, had too many";
        let mut refused = encoder.encode_descriptor("connections_refused", help, None, MetricType::Counter)?;
        for (bound, value) in [("peer", counters.refused_for_peer()), ("total", counters.refused_in_total())] {
            ConstCounter::new(value).encode(refused.encode_family(&[("bound", bound)])?)?;
        }
        let help = "Connections that were ended because the peer broke a rule or a limit of HTTP/2";
        let ended = encoder.encode_descriptor("connection_protocol_errors", help, None, MetricType::Counter)?;
        ConstCounter::new(counters.protocol_errors()).encode(ended)?;
        let help = "Requests refused because their namespace had too many unfinished ones";
        let requests = encoder.encode_descriptor("unfinished_requests_refused", help, None, MetricType::Counter)?;
        ConstCounter::new(counters.refused_requests()).encode(requests)
    }
}
