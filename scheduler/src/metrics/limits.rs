//! Metrics of the concurrency limits that sidecars declare: the deliveries in flight, the waiting jobs, and the
//! throttled deliveries of each limit.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use actor_placement::metrics::escape;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::core::LimitState;

/// Maximum number of series per metric. It limits the cardinality, because tenants choose the label values.
const MAX_SERIES: usize = 1000;

#[derive(Clone, Debug, Default)]
pub struct Limits(Arc<Mutex<BTreeMap<String, LimitState>>>);

impl Limits {
    /// Replaces all states. Limits with the same name in several namespaces are added up, because upstream's labels
    /// have no namespace.
    pub fn set(&self, states: impl IntoIterator<Item = LimitState>) {
        let mut by_label = BTreeMap::<String, LimitState>::new();
        for state in states {
            let label = escape(&state.name);
            if let Some(same) = by_label.get_mut(&label) {
                same.in_flight += state.in_flight;
                same.waiting += state.waiting;
                same.throttled += state.throttled;
            } else if by_label.len() < MAX_SERIES {
                by_label.insert(label, state);
            }
        }
        *self.0.lock() = by_label;
    }
}

impl Collector for Limits {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let states = self.0.lock();
        if states.is_empty() {
            return Ok(());
        }
        let help = "Deliveries under way that a concurrency limit counts";
        let mut family = encoder.encode_descriptor("concurrency_inflight", help, None, MetricType::Gauge)?;
        for (label, state) in &*states {
            ConstGauge::new(state.in_flight).encode(family.encode_family(&labels(label))?)?;
        }
        let help = "Due jobs that wait for a concurrency limit";
        let mut family = encoder.encode_descriptor("concurrency_pending", help, None, MetricType::Gauge)?;
        for (label, state) in &*states {
            ConstGauge::new(state.waiting).encode(family.encode_family(&labels(label))?)?;
        }
        let help = "Deliveries that waited for a concurrency limit";
        let mut family = encoder.encode_descriptor("concurrency_throttled", help, None, MetricType::Counter)?;
        for (label, state) in &*states {
            ConstCounter::new(state.throttled).encode(family.encode_family(&labels(label))?)?;
        }
        Ok(())
    }
}

fn labels(concurrency_key: &str) -> [(&'static str, &str); 1] {
    [("concurrency_key", concurrency_key)]
}
