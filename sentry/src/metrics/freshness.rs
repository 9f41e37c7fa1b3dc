//! Metrics for the age of sentry's trust bundle, key set and caches, and for the offset of its clock from the API
//! server's. They are computed at each scrape, and unknown values are omitted.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::clock::ApiClock;
use crate::cluster_cache::ClusterCache;

/// The collector of these metrics. Clones share the same data.
#[derive(Debug, Clone, Default)]
pub struct Freshness(Arc<Sources>);

#[derive(Debug, Default)]
struct Sources {
    bundle_read: Mutex<Option<Instant>>,
    jwks_read: Mutex<Option<Instant>>,
    api_clock: OnceLock<ApiClock>,
    cluster: OnceLock<ClusterCache>,
}

impl Freshness {
    /// Records that the stored trust bundle was just read and is valid.
    pub fn bundle_was_read(&self) {
        *self.0.bundle_read.lock() = Some(Instant::now());
    }

    /// Records that the key set of the `jwks` validator was just read and is valid.
    pub fn jwks_was_read(&self) {
        *self.0.jwks_read.lock() = Some(Instant::now());
    }

    pub fn set_clock(&self, clock: ApiClock) {
        // A process has only one clock and one cache, so these setters can ignore a second call.
        let _second = self.0.api_clock.set(clock);
    }

    pub fn set_cluster_cache(&self, cluster: ClusterCache) {
        let _second = self.0.cluster.set(cluster);
    }
}

impl Collector for Freshness {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let age = |read: &Mutex<Option<Instant>>| read.lock().map(|read| seconds(read.elapsed().as_secs()));
        for (name, help, value) in [
            (
                "dapr_sentry_bundle_age_seconds",
                "Time since the stored trust bundle was last read",
                age(&self.0.bundle_read),
            ),
            (
                "dapr_sentry_jwks_age_seconds",
                "Time since the key set of the jwks validator was last read",
                age(&self.0.jwks_read),
            ),
            (
                "dapr_sentry_clock_ahead_seconds",
                "Seconds by which this clock is ahead of the API server's",
                self.0.api_clock.get().map(ApiClock::ahead),
            ),
        ] {
            if let Some(value) = value {
                let gauge = ConstGauge::new(value);
                gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
            }
        }
        let ages = self.0.cluster.get().map(ClusterCache::ages);
        let known = ages.into_iter().flatten().filter_map(|(kind, age)| Some((kind, seconds(age?.as_secs()))));
        let mut known = known.peekable();
        if known.peek().is_some() {
            let help = "Time since the API server last confirmed the cached objects";
            let mut family =
                encoder.encode_descriptor("dapr_sentry_cache_age_seconds", help, None, MetricType::Gauge)?;
            for (kind, age) in known {
                ConstGauge::new(age).encode(family.encode_family(&[("kind", kind)])?)?;
            }
        }
        Ok(())
    }
}

fn seconds(seconds: u64) -> i64 {
    i64::try_from(seconds).unwrap_or(i64::MAX)
}
