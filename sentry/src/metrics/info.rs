//! Metrics whose labels describe this replica. Their value is always 1.

use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::core::bundle::X509Bundle;
use crate::core::bundle::certificate_id::CertificateId;

/// The collector of `dapr_sentry_authority_info` and `dapr_sentry_build_info`. Clones share the same data.
#[derive(Debug, Clone, Default)]
pub struct Info {
    authority: Arc<Mutex<Option<Authority>>>,
}

/// Fingerprints of the issuer and the root that this replica signs with. They reveal replicas with different CAs, whose
/// certificates may not trust each other.
#[derive(Debug, Clone, Copy)]
struct Authority {
    issuer: CertificateId,
    root: CertificateId,
}

impl Info {
    pub fn set_authority(&self, bundle: &X509Bundle) {
        let root = bundle.anchors_of_chain().first().copied();
        *self.authority.lock() = root.map(|root| Authority { issuer: bundle.issuer_id(), root });
    }
}

impl Collector for Info {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let mut info = |name: &str, help: &str, labels: &[(&str, String)]| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(1_i64).encode(family.encode_family(&labels)?)
        };
        if let Some(Authority { issuer, root }) = *self.authority.lock() {
            let labels = [("issuer", issuer.to_string()), ("root", root.to_string())];
            info(
                "dapr_sentry_authority_info",
                "Fingerprints (first 8 bytes) of the issuer and the root in use",
                &labels,
            )?;
        }
        info("dapr_sentry_build_info", "Version of sentry", &[("version", runtime::VERSION.to_owned())])
    }
}
