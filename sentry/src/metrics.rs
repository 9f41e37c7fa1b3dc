//! Sentry's Prometheus metrics: the six that upstream's sentry has, under the same names, and those of this project.
//!
//! Labels have fixed sets of values, and never contain an app id, pod or address.

mod freshness;
mod info;
mod renewal;
mod server;

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use grpc_server::Admission;
use identity::server::Counters;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use runtime::health::Health;

use crate::clock::unix_now;
use crate::core::bundle::X509Bundle;
pub use freshness::Freshness;
use info::Info;
pub use renewal::RenewalMetrics;
use server::ServerMetrics;

/// Upper bounds of the latency histogram, in seconds. A signature takes less than a millisecond, a token review some
/// milliseconds, and a call that waits or retries ends at its deadline of 2.9 s (`CALL_TIMEOUT`).
const LATENCY_BOUNDS: [f64; 10] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 1.0, 2.5, 5.0];

/// Values of the label `reason` of `dapr_sentry_bundle_problem`.
const BUNDLE_PROBLEMS: [&str; 8] =
    ["partial", "invalid", "expired", "partial_jwt", "invalid_jwt", "missing", "unreachable", "failed"];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Reason {
    pub reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct PhaseLabel {
    pub phase: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Outcome {
    pub validator: &'static str,
    /// `issued`, `cancelled`, or the reason for the refusal as in the audit log.
    pub reason: &'static str,
}

/// Handles to all metrics of sentry. Clones update the same metrics.
#[derive(Debug, Clone)]
pub struct Metrics {
    /// Certificate requests that reached the handler. `success` and `failure` count how they were answered.
    pub received: Counter,
    pub success: Counter,
    pub failure: Family<Reason, Counter>,
    /// Failed attempts to sign sentry's own serving certificate.
    pub serving_failed: Family<Reason, Counter>,
    /// Changes of the trust bundle that this replica has written or adopted.
    pub changed: Counter,
    /// When the issuer expires, in Unix seconds, or an earlier deadline; see `show_earliest_end`.
    pub issuer_expiry: Gauge,
    pub outcomes: Family<Outcome, Counter>,
    pub latency: Family<Outcome, Histogram>,
    /// 1 while the stored bundle has this problem.
    pub bundle_problem: Family<Reason, Gauge>,
    /// Transient failures within a call, such as a token review that timed out. Sentry retries these itself.
    pub retries: Family<Reason, Counter>,
    /// Calls that wait for a token review.
    pub waiting: Gauge,
    /// 1 for the current phase of a root rotation.
    pub rotation_phase: Family<PhaseLabel, Gauge>,
    /// Pods that trust only the old root during a root rotation; -1 if they cannot be counted.
    pub old_anchor_pods: Gauge,
    /// When the sidecars that depend on an old root lose their connections, in Unix seconds; 0 if there are none.
    pub old_root_end: Gauge,
    /// 1 during a CA migration from an external authority's root to a root that sentry creates.
    pub leaving: Gauge,
    /// 1 if the root should be replaced but cannot be, for this reason.
    pub rotation_blocked: Family<Reason, Gauge>,
    /// Requests that got no answer from the handler, because the server rejected them, or evicted them under overload.
    pub turned_away: Family<Reason, Counter>,
    pub freshness: Freshness,
    pub renewal: RenewalMetrics,
    info: Info,
    server: ServerMetrics,
    expiry: Arc<Expiry>,
}

/// The sources of the `*_expiry_seconds` gauges. `root` and `issuer` are expiry times in Unix seconds, or 0 until they
/// are known.
#[derive(Debug, Default)]
struct Expiry {
    root: AtomicI64,
    issuer: AtomicI64,
    /// The process's health state, which knows the expiry of the serving certificate. It is also the source of
    /// `dapr_certificate_expiry_seconds`.
    serving: OnceLock<Health>,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let expiry = Arc::new(Expiry::default());
        let metrics = Self {
            received: Counter::default(),
            success: Counter::default(),
            failure: Family::default(),
            serving_failed: Family::default(),
            changed: Counter::default(),
            issuer_expiry: Gauge::default(),
            outcomes: Family::default(),
            latency: Family::new_with_constructor(|| Histogram::new(LATENCY_BOUNDS)),
            bundle_problem: Family::default(),
            retries: Family::default(),
            waiting: Gauge::default(),
            rotation_phase: Family::default(),
            old_anchor_pods: Gauge::default(),
            old_root_end: Gauge::default(),
            leaving: Gauge::default(),
            rotation_blocked: Family::default(),
            turned_away: Family::default(),
            freshness: Freshness::default(),
            renewal: RenewalMetrics::default(),
            info: Info::default(),
            server: ServerMetrics::default(),
            expiry: Arc::clone(&expiry),
        };
        metrics.start_at_zero();
        metrics.register_upstream(registry);
        metrics.register_own(registry);
        metrics.register_rotation(registry);
        registry.register_collector(Box::new(SecondsToExpiry(expiry)));
        registry.register_collector(Box::new(metrics.server.clone()));
        registry.register_collector(Box::new(metrics.freshness.clone()));
        registry.register_collector(Box::new(metrics.info.clone()));
        registry.register_collector(Box::new(metrics.renewal.clone()));
        metrics
    }

    /// Creates the series that alerts and dashboards use, with the value 0. Otherwise PromQL's `increase` and `rate`
    /// would miss the requests before the first sample of a series.
    fn start_at_zero(&self) {
        for validator in ["kubernetes", "jwks", "insecure"] {
            for reason in ["issued", "unavailable", "internal"] {
                self.outcomes.get_or_create(&Outcome { validator, reason }).inc_by(0);
            }
            drop(self.latency.get_or_create(&Outcome { validator, reason: "issued" }));
        }
        for reason in BUNDLE_PROBLEMS {
            self.bundle_problem.get_or_create(&Reason { reason }).set(0);
        }
    }

    fn register_upstream(&self, registry: &mut Registry) {
        let mut add = |name: &str, help: &str, counter: &Counter| registry.register(name, help, counter.clone());
        add("dapr_sentry_cert_sign_request_received", "The number of CSRs received", &self.received);
        add("dapr_sentry_cert_sign_success", "The number of certificates issued", &self.success);
        add("dapr_sentry_issuercert_changed", "The number of issuer cert updates", &self.changed);
        registry.register(
            "dapr_sentry_cert_sign_failure",
            "The number of errors occurred when signing the CSR",
            self.failure.clone(),
        );
        registry.register(
            "dapr_sentry_servercert_issue_failed",
            "The number of server TLS certificate issuance failures",
            self.serving_failed.clone(),
        );
        registry.register(
            "dapr_sentry_issuercert_expiry_timestamp",
            "The unix timestamp, in seconds, when issuer/root cert will expire",
            self.issuer_expiry.clone(),
        );
    }

    fn register_own(&self, registry: &mut Registry) {
        registry.register(
            "dapr_sentry_sign_requests",
            "Finished requests by validator and reason code",
            self.outcomes.clone(),
        );
        registry.register("dapr_sentry_sign_duration_seconds", "Time from request to answer", self.latency.clone());
        registry.register(
            "dapr_sentry_bundle_problem",
            "1 while the stored trust bundle is invalid and the last valid one is used",
            self.bundle_problem.clone(),
        );
        registry.register(
            "dapr_sentry_transient_failures",
            "Failed attempts within a call, which were repeated",
            self.retries.clone(),
        );
        registry.register(
            "dapr_sentry_requests_turned_away",
            "Requests that did not reach the service: too large, too slow, or too many",
            self.turned_away.clone(),
        );
        registry.register("dapr_sentry_requests_waiting", "Calls that wait for a token review", self.waiting.clone());
    }

    /// Connects the metrics of handshakes and connections to the server's counters. They are absent until this is
    /// called.
    pub fn show_server(&self, handshakes: Arc<Counters>, connections: Admission) {
        self.server.show(handshakes, connections);
    }

    fn register_rotation(&self, registry: &mut Registry) {
        registry.register(
            "dapr_sentry_root_rotation_phase",
            "1 for the current phase of a root rotation",
            self.rotation_phase.clone(),
        );
        registry.register(
            "dapr_sentry_root_rotation_old_anchor_pods",
            "Pods that trust only the old root during a root rotation, -1 if they cannot be counted",
            self.old_anchor_pods.clone(),
        );
        registry.register(
            "dapr_sentry_old_root_end_timestamp_seconds",
            "When the sidecars that lack the current root lose their connections, 0 if there are none",
            self.old_root_end.clone(),
        );
        registry.register(
            "dapr_sentry_leaving_external_root",
            "1 while sentry moves from an external root to its own",
            self.leaving.clone(),
        );
        registry.register(
            "dapr_sentry_root_rotation_blocked",
            "1 while the root should be replaced but cannot be",
            self.rotation_blocked.clone(),
        );
    }

    pub fn show_bundle(&self, bundle: &X509Bundle) {
        self.show_earliest_end(bundle, None);
        self.info.set_authority(bundle);
    }

    /// Sets the expiry gauges of the root and the issuer. `needed_until` is another deadline, such as the expiry of an
    /// old root that some sidecars depend on. If it is earlier, the gauges show it instead, so that the expiry alerts
    /// fire for it too.
    pub fn show_earliest_end(&self, bundle: &X509Bundle, needed_until: Option<i64>) {
        let earliest = |end: i64| needed_until.map_or(end, |needed| needed.min(end));
        self.bundle_expiry(earliest(bundle.root_not_after()), earliest(bundle.issuer_not_after()));
    }

    pub fn bundle_expiry(&self, root: i64, issuer: i64) {
        self.issuer_expiry.set(issuer);
        self.expiry.root.store(root, Ordering::Relaxed);
        self.expiry.issuer.store(issuer, Ordering::Relaxed);
    }

    pub fn show_certificate(&self, health: Health) {
        let _is_first = self.expiry.serving.set(health);
    }
}

/// Exports the seconds until the root, the issuer and the serving certificate expire, computed at each scrape.
#[derive(Debug)]
struct SecondsToExpiry(Arc<Expiry>);

impl Collector for SecondsToExpiry {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let left =
            |end: &AtomicI64| Some(end.load(Ordering::Relaxed)).filter(|end| *end != 0).map(|end| end - unix_now());
        let serving = self.0.serving.get().and_then(Health::certificate_seconds);
        for (name, help, seconds) in [
            ("dapr_sentry_root_expiry_seconds", "Seconds until a root in use expires", left(&self.0.root)),
            ("dapr_sentry_issuer_expiry_seconds", "Seconds until the issuer expires", left(&self.0.issuer)),
            ("dapr_sentry_serving_expiry_seconds", "Other name of dapr_certificate_expiry_seconds", serving),
        ] {
            let Some(gauge) = seconds.map(ConstGauge::new) else { continue };
            let metric = encoder.encode_descriptor(name, help, None, gauge.metric_type())?;
            gauge.encode(metric)?;
        }
        Ok(())
    }
}
