//! Metrics about the eviction of pods whose sidecar lacks the current root certificate, before the old root expires.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Why the evictions have stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// A call to the API server failed, or the trust bundle has no anchors.
    ApiServer,
    /// No injector is ready, or it does not have the current root yet.
    Injector,
    /// The replacement of an evicted pod has not become ready in time.
    Replacement,
}

const REASONS: [(Stop, &str); 3] =
    [(Stop::ApiServer, "api_server"), (Stop::Injector, "injector"), (Stop::Replacement, "replacement")];

/// The number of evicted pods, and a gauge for each reason why evictions may have stopped. Clones share the metrics.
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

    /// Sets the gauge of the reason `stop` to 1, and all others to 0.
    pub fn show(&self, stop: Option<Stop>) {
        for (cause, reason) in REASONS {
            self.stopped.get_or_create(&[("reason", reason)]).set(i64::from(stop == Some(cause)));
        }
    }
}
