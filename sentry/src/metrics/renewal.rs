//! Metrics for the renewal of the issuer by an external authority, such as OpenBao. They are absent unless an authority
//! is configured.

use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::clock::unix_now;
use crate::core::authority::issuer_failure::Cause;
use crate::core::authority::issuer_record::Renewal;

/// The collector of the renewal metrics. Clones share the same data.
#[derive(Debug, Clone, Default)]
pub struct RenewalMetrics(Arc<Mutex<Option<Shown>>>);

#[derive(Debug, Clone, Copy)]
struct Shown {
    renewal: Option<Renewal>,
    problem: Option<Cause>,
}

impl RenewalMetrics {
    /// Sets the values to export. `renewal` is the schedule of the current issuer, or `None` while that is not from the
    /// authority. `problem` is why sentry gets no new issuer, if it does not.
    pub fn show(&self, renewal: Option<Renewal>, problem: Option<Cause>) {
        *self.0.lock() = Some(Shown { renewal, problem });
    }
}

impl Collector for RenewalMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Some(Shown { renewal, problem }) = *self.0.lock() else { return Ok(()) };
        if let Some(Renewal { due, end, .. }) = renewal {
            for (name, help, time) in [
                ("dapr_sentry_issuer_renewal_seconds", "Seconds until the issuer is renewed; negative if overdue", due),
                ("dapr_sentry_issuer_remaining_seconds", "Seconds for which the issuer lasts without a renewal", end),
            ] {
                let gauge = ConstGauge::new(time - unix_now());
                gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
            }
        }
        let help = "1 while sentry gets no issuer from the external authority";
        let mut family = encoder.encode_descriptor("dapr_sentry_issuer_problem", help, None, MetricType::Gauge)?;
        for cause in Cause::ALL {
            let gauge = ConstGauge::new(i64::from(problem == Some(cause)));
            gauge.encode(family.encode_family(&[("reason", cause.reason())])?)?;
        }
        Ok(())
    }
}
