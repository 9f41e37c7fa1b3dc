//! Metrics of the evictions before a root ends.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Why the evictions have stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    ApiServer,
    Injector,
    Replacement,
}

const REASONS: [(Stop, &str); 3] =
    [(Stop::ApiServer, "api_server"), (Stop::Injector, "injector"), (Stop::Replacement, "replacement")];

/// Clones share the metrics.
#[derive(Clone, Debug, Default)]
pub struct EvictionMetrics {
    pub evicted: Counter,
    stopped: Family<[(&'static str, &'static str); 1], Gauge>,
}

impl EvictionMetrics {
    pub fn register(&self, registry: &mut Registry) {
        self.show(None);
        registry.register(
            "dapr_operator_root_evictions",
            "Pods evicted because they lacked the current root",
            self.evicted.clone(),
        );
        registry.register(
            "dapr_operator_root_evictions_stopped",
            "1 while those evictions have stopped",
            self.stopped.clone(),
        );
    }

    pub fn show(&self, stop: Option<Stop>) {
        for (cause, reason) in REASONS {
            self.stopped.get_or_create(&[("reason", reason)]).set(i64::from(stop == Some(cause)));
        }
    }
}
