//! Metrics about the operator's watches of the API server: the numbers of lists, watches and failures, and how stale
//! the cache of each kind is.

use std::collections::BTreeMap;
use std::sync::Arc;

use informer::{Counts, Informer, WatchHealth};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::sync::watch;
use tokio::time::Instant;

/// A Prometheus collector with the health and the counters of all informers, by kind. It reads them at each scrape.
#[derive(Debug, Clone, Default)]
pub struct Informers(Arc<Mutex<BTreeMap<&'static str, KindInformers>>>);

#[derive(Debug, Default)]
struct KindInformers {
    counts: Arc<Counts>,
    healths: Vec<watch::Receiver<WatchHealth>>,
}

type Count = fn(&Counts) -> u64;

impl Informers {
    /// Includes `informer` in the metrics of `kind`.
    pub fn add(&self, kind: &'static str, informer: Informer) -> Informer {
        let mut kinds = self.0.lock();
        let KindInformers { counts, healths } = kinds.entry(kind).or_default();
        healths.retain(is_running);
        healths.push(informer.health());
        informer.counted_in(Arc::clone(counts))
    }

    /// The number of lists and watches that the informers of `kind` have started.
    pub fn requests(&self, kind: &str) -> u64 {
        self.0.lock().get(kind).map_or(0, |KindInformers { counts, .. }| counts.lists() + counts.watches())
    }

    fn encode_counts(&self, encoder: &mut DescriptorEncoder<'_>) -> std::fmt::Result {
        let counters: [(&str, &str, Count); 3] = [
            ("dapr_operator_lists", "Lists requested from the API server", Counts::lists),
            ("dapr_operator_watches", "Watches requested from the API server", Counts::watches),
            ("dapr_operator_watch_failures", "Failed lists and watches of the API server", Counts::failures),
        ];
        for (name, help, count) in counters {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for (kind, of_kind) in &*self.0.lock() {
                let labels = [("kind", *kind)];
                ConstCounter::new(count(&of_kind.counts)).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

/// Whether the informer that sends on this channel still exists.
fn is_running(health: &watch::Receiver<WatchHealth>) -> bool {
    health.has_changed().is_ok()
}

impl Collector for Informers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        self.encode_counts(&mut encoder)?;
        let (name, help) =
            ("dapr_operator_watch_stale_seconds", "Time since the API server last confirmed the known state");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let now = Instant::now();
        for (kind, of_kind) in &*self.0.lock() {
            let running = of_kind.healths.iter().filter(|health| is_running(health));
            let stalest = running.map(|health| health.borrow().stale_for(now)).max();
            if let Some(stale_for) = stalest {
                let labels = [("kind", *kind)];
                ConstGauge::new(stale_for.as_secs_f64()).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
