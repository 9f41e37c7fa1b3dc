//! The metric `dapr_injector_cache_age_seconds`: for each kind of cached object, the time since the API server last
//! confirmed that the cache is current. It is computed at each scrape.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use informer::WatchHealth;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::sync::watch;
use tokio::time::Instant;

/// Tracks how current the injector's caches are, by kind of object. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub struct Ages(Arc<Mutex<BTreeMap<&'static str, Confirmations>>>);

/// The sources that confirm the cache of one kind: its watches, and direct reads.
#[derive(Debug, Default)]
struct Confirmations {
    watched: Vec<Watched>,
    /// When the object was last fetched with a GET, which is the fallback if the injector may not watch it.
    read: Option<Instant>,
}

#[derive(Debug)]
struct Watched {
    health: watch::Receiver<WatchHealth>,
    /// Whether the injector is meant to work without the permission for this watch.
    is_optional: bool,
}

impl Ages {
    /// Includes a watch in the age of `kind`, for as long as that watch runs.
    pub fn watch(&self, kind: &'static str, health: watch::Receiver<WatchHealth>) {
        self.add(kind, Watched { health, is_optional: false });
    }

    /// Like [`Self::watch`], for a watch that the injector may lack the permission for. While it is forbidden and has
    /// never completed a list, it is left out of the metric.
    pub fn watch_if_allowed(&self, kind: &'static str, health: watch::Receiver<WatchHealth>) {
        self.add(kind, Watched { health, is_optional: true });
    }

    fn add(&self, kind: &'static str, new: Watched) {
        let mut kinds = self.0.lock();
        let watched = &mut kinds.entry(kind).or_default().watched;
        watched.retain(Watched::is_running);
        watched.push(new);
    }

    /// Records that an object of this kind was just fetched with a GET, which resets the age of the kind.
    pub fn read(&self, kind: &'static str) {
        self.0.lock().entry(kind).or_default().read = Some(Instant::now());
    }
}

impl Confirmations {
    /// The staleness of the stalest watch in seconds, or the time since the last GET if that is shorter. `None` if no
    /// watch counts.
    fn age(&self, now: Instant) -> Option<f64> {
        let stalest = self.watched.iter().filter_map(|watched| watched.age(now)).max()?;
        let since_read = self.read.map_or(stalest, |read| now.saturating_duration_since(read));
        Some(stalest.min(since_read).as_secs_f64())
    }
}

impl Watched {
    fn is_running(&self) -> bool {
        self.health.has_changed().is_ok()
    }

    fn age(&self, now: Instant) -> Option<Duration> {
        let health = self.health.borrow();
        let is_unused = self.is_optional && health.is_forbidden && !health.is_synced;
        (self.is_running() && !is_unused).then(|| health.stale_for(now))
    }
}

impl Collector for Ages {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let help = "Time since the API server last confirmed the cached objects";
        let mut family = encoder.encode_descriptor("dapr_injector_cache_age_seconds", help, None, MetricType::Gauge)?;
        let now = Instant::now();
        for (kind, confirmations) in &*self.0.lock() {
            if let Some(age) = confirmations.age(now) {
                ConstGauge::new(age).encode(family.encode_family(&[("kind", *kind)])?)?;
            }
        }
        Ok(())
    }
}
