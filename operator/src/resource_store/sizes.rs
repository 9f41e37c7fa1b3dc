//! Gauges of the resource store's contents, by kind: served objects, unreadable objects, and open update streams of
//! sidecars.

use std::fmt;
use std::sync::{Arc, Weak};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use super::ResourceStore;
use crate::core::api_kind::ApiKind;

/// A Prometheus collector that counts the store's objects and streams at each scrape.
#[derive(Clone)]
pub struct Sizes {
    store: Weak<ResourceStore>,
}

impl Sizes {
    pub fn of(store: &Arc<ResourceStore>) -> Self {
        Self { store: Arc::downgrade(store) }
    }
}

impl fmt::Debug for Sizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sizes")
    }
}

/// Totals over all namespaces. Each array has one element for each kind, at [`ApiKind::index`].
#[derive(Default)]
struct Sums {
    objects: [usize; ApiKind::ALL.len()],
    unreadable: [usize; ApiKind::ALL.len()],
    streams: [usize; ApiKind::ALL.len()],
}

impl Sums {
    fn of(store: &ResourceStore) -> Self {
        let mut sums = Self::default();
        store.visit(|_, index, _| {
            for kind in ApiKind::ALL {
                sums.objects[kind.index()] += index.objects(kind);
                sums.unreadable[kind.index()] += index.unreadable(kind);
                let streams = index.sidecars().iter().map(|(_, sidecar)| sidecar.streams(kind).count());
                sums.streams[kind.index()] += streams.sum::<usize>();
            }
        });
        sums
    }
}

impl Collector for Sizes {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(store) = self.store.upgrade() else {
            return Ok(());
        };
        let sums = Sums::of(&store);
        let by_kind = [
            ("dapr_operator_objects", "Objects served", &sums.objects),
            ("dapr_operator_objects_unreadable", "Objects that cannot be read as they are stored", &sums.unreadable),
            ("dapr_operator_streams", "Open update streams", &sums.streams),
        ];
        for (name, help, values) in by_kind {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for kind in ApiKind::ALL {
                let labels = [("kind", kind.name())];
                gauge(values[kind.index()]).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

fn gauge(value: usize) -> ConstGauge<i64> {
    ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX))
}
