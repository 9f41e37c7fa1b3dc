//! The gauge `jobs_without_sidecar`: the due jobs of each app or actor type for which no sidecar is connected.

use std::fmt;
use std::sync::Arc;

use actor_placement::metrics::escape;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::core::{Recipients, Waiting};

#[derive(Clone, Debug, Default)]
pub struct WithoutSidecar(Arc<Mutex<Vec<Waiting>>>);

impl WithoutSidecar {
    /// Replaces all series.
    pub fn set(&self, waiting: Vec<Waiting>) {
        *self.0.lock() = waiting;
    }
}

impl Collector for WithoutSidecar {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "On the leader, due jobs of an app or actor type for which no sidecar is connected";
        let mut family = encoder.encode_descriptor("jobs_without_sidecar", help, None, MetricType::Gauge)?;
        for Waiting { destination, jobs } in &*self.0.lock() {
            let recipients = match &destination.recipients {
                Recipients::App(id) => ("app_id", escape(id)),
                Recipients::ActorType(name) => ("actor_type", escape(name)),
            };
            // The label is not called `namespace`, because Prometheus sets that to the namespace of the scheduler's
            // pod.
            let labels = [("app_namespace", escape(&destination.namespace)), recipients];
            ConstGauge::new(i64::try_from(*jobs).unwrap_or(i64::MAX)).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
