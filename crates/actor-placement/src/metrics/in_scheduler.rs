//! The `dapr_scheduler_placement_*` metrics, which upstream's scheduler exports when it places actors: connected
//! streams, table updates, and *rounds*, each of which sends a new table to the sidecars of a namespace.

use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::values::{escape, gauge};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfNamespace {
    namespace: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfType {
    namespace: String,
    actor_type: String,
}

#[derive(Clone, Debug)]
struct Families {
    streams: Family<OfNamespace, Gauge>,
    rounds: Family<OfNamespace, Counter>,
    latency: Family<OfNamespace, Histogram>,
    updates: Family<OfType, Counter>,
}

/// Handle to these metrics; clones share them. The default value records nothing, and is used outside the scheduler.
#[derive(Clone, Debug, Default)]
pub struct InScheduler(Option<Families>);

/// Buckets as in upstream, in milliseconds.
fn latencies() -> Histogram {
    Histogram::new([0.0, 10.0, 100.0, 500.0, 1000.0, 5000.0, 10000.0])
}

fn of(namespace: &str) -> OfNamespace {
    OfNamespace { namespace: escape(namespace) }
}

impl InScheduler {
    pub(super) fn register(r: &mut Registry) -> Self {
        let all = Families {
            streams: Family::default(),
            rounds: Family::default(),
            latency: Family::new_with_constructor(latencies),
            updates: Family::default(),
        };
        r.register("streams_connected", "Streams of ReportActorTypes on this replica", all.streams.clone());
        r.register("disseminations", "Finished rounds", all.rounds.clone());
        r.register("dissemination_latency", "Milliseconds that a round took", all.latency.clone());
        r.register("table_updates", "Changed tables that this replica sent", all.updates.clone());
        Self(Some(all))
    }

    /// Sets the number of a namespace's streams on this replica. Zero removes the series.
    pub fn count_streams(&self, namespace: &str, streams: usize) {
        match &self.0 {
            Some(all) if streams == 0 => drop(all.streams.remove(&of(namespace))),
            Some(all) => drop(all.streams.get_or_create(&of(namespace)).set(gauge(streams))),
            None => {}
        }
    }

    pub fn finished(&self, namespace: &str, took: Duration) {
        let Some(all) = &self.0 else { return };
        all.rounds.get_or_create(&of(namespace)).inc();
        all.latency.get_or_create(&of(namespace)).observe(took.as_secs_f64() * 1000.0);
    }

    pub(super) fn forget(&self, namespace: &str) {
        let Some(all) = &self.0 else { return };
        all.rounds.remove(&of(namespace));
        all.latency.remove(&of(namespace));
    }

    pub fn table_updated(&self, namespace: &str, actor_type: &str) {
        let Some(all) = &self.0 else { return };
        all.updates.get_or_create(&OfType { namespace: escape(namespace), actor_type: escape(actor_type) }).inc();
    }

    /// Removes the series of an actor type, after its last host or the namespace's last stream on this replica has
    /// gone.
    pub fn table_removed(&self, namespace: &str, actor_type: &str) {
        let Some(all) = &self.0 else { return };
        all.updates.remove(&OfType { namespace: escape(namespace), actor_type: escape(actor_type) });
    }
}
