//! The injector's Prometheus metrics: the three counters of upstream's injector, a shorter alias for one of them, and
//! further metrics of this implementation.
//!
//! Two of upstream's counters have the app id as a label, and users choose their app ids. To bound the number of
//! series, only a limited number of app ids is tracked; see [`runtime::metrics::AppIds`].

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use runtime::metrics::{AppIds, Origin};

use crate::ages::Ages;
use crate::core::finding::PodFinding;
use crate::core::{Outcome, Reviewed};

/// Handles to all metrics of the injector. Clones update the same metrics.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    requests: Counter,
    succeeded: Family<AppLabels, Counter>,
    failed: Family<FailureLabels, Counter>,
    reviews: Family<ReviewLabels, Counter>,
    advice: Family<AdviceLabels, Counter>,
    findings: Family<FindingLabels, Counter>,
    review_durations: ReviewDurations,
    ca_bundle_writes: Family<WriteLabels, Counter>,
    app_ids: Arc<Mutex<AppIds>>,
    pub ages: Ages,
    pub server: webhook_server::Counters,
}

/// Value of the label `reason` on upstream's counter of failed injections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The object is not a pod, or the user is not allowed to have sidecars injected.
    PodPatch,
    /// The pod was rejected.
    Patch,
}

impl Reason {
    /// The label value, spelt as in upstream.
    fn name(self) -> &'static str {
        match self {
            Self::PodPatch => "pod_patch",
            Self::Patch => "patch",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AppLabels {
    app_id: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FailureLabels {
    app_id: String,
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReviewLabels {
    outcome: &'static str,
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AdviceLabels {
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FindingLabels {
    problem: &'static str,
    effect: &'static str,
}

#[derive(Debug, Clone)]
struct ReviewDurations(Histogram);

impl Default for ReviewDurations {
    /// The buckets, in seconds, span a wide range: answering normally takes far less than a millisecond, but the
    /// request may arrive slowly.
    fn default() -> Self {
        Self(Histogram::new([0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.05, 0.25, 1.0, 5.0]))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WriteLabels {
    result: &'static str,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "dapr_injector_sidecar_injection_requests",
            "Requests to the webhook, including invalid ones",
            metrics.requests.clone(),
        );
        registry.register(
            "dapr_sidecar_injection_requests",
            "Short name of dapr_injector_sidecar_injection_requests_total",
            metrics.requests.clone(),
        );
        registry.register(
            "dapr_injector_sidecar_injection_succeeded",
            "Pods that got a sidecar",
            metrics.succeeded.clone(),
        );
        registry.register(
            "dapr_injector_sidecar_injection_failed",
            "Pods that got no sidecar although they asked for one, and objects that are no pods",
            metrics.failed.clone(),
        );
        registry.register(
            "dapr_injector_findings",
            "Problems of pods that asked for a sidecar, by kind and consequence",
            metrics.findings.clone(),
        );
        registry.register("dapr_injector_reviews", "Reviewed pods by outcome", metrics.reviews.clone());
        registry.register("dapr_injector_advice", "Reviewed workloads by result", metrics.advice.clone());
        registry.register(
            "dapr_injector_review_duration_seconds",
            "Time from the arrival of a request to its answer",
            metrics.review_durations.0.clone(),
        );
        registry.register_collector(Box::new(metrics.ages.clone()));
        registry.register(
            "dapr_injector_ca_bundle_writes",
            "Writes of the trust anchors into the webhook configuration",
            metrics.ca_bundle_writes.clone(),
        );
        metrics.server.register(registry, "dapr_injector_webhook");
        // Create these series at 0. Otherwise the alert's `increase` would miss the pods that are counted before a
        // series is first scraped.
        for (outcome, reason) in Outcome::WITHOUT_SIDECAR {
            metrics.reviews.get_or_create(&ReviewLabels { outcome, reason }).inc_by(0);
        }
        metrics
    }

    pub fn requested(&self) {
        self.requests.inc();
    }

    pub fn succeeded(&self, app_id: &str, origin: Origin<'_>) {
        let mut app_ids = self.app_ids.lock();
        let app_id = app_ids.label(app_id, origin, |replaced| self.forget(replaced));
        self.succeeded.get_or_create(&AppLabels { app_id }).inc();
    }

    pub fn failed(&self, app_id: &str, reason: Reason, origin: Origin<'_>) {
        let mut app_ids = self.app_ids.lock();
        let app_id = app_ids.label(app_id, origin, |replaced| self.forget(replaced));
        self.failed.get_or_create(&FailureLabels { app_id, reason: reason.name() }).inc();
    }

    /// Removes the series of an app id that is no longer tracked.
    fn forget(&self, app_id: &str) {
        self.succeeded.remove(&AppLabels { app_id: app_id.to_owned() });
        for reason in [Reason::PodPatch, Reason::Patch] {
            self.failed.remove(&FailureLabels { app_id: app_id.to_owned(), reason: reason.name() });
        }
    }

    pub fn reviewed(&self, outcome: &Outcome, findings: &[PodFinding]) {
        let (outcome, reason) = outcome.name();
        self.reviews.get_or_create(&ReviewLabels { outcome, reason }).inc();
        for PodFinding { problem, effect, .. } in findings {
            self.findings.get_or_create(&FindingLabels { problem: problem.name(), effect: effect.name() }).inc();
        }
    }

    pub fn advised(&self, reviewed: &Reviewed) {
        let result = match (reviewed.answer.is_allowed(), reviewed.answer.has_warnings()) {
            (false, _) => "denied",
            (true, true) => "warned",
            (true, false) => "silent",
        };
        self.advice.get_or_create(&AdviceLabels { result }).inc();
    }

    pub fn answered(&self, after: Duration) {
        self.review_durations.0.observe(after.as_secs_f64());
    }

    pub fn ca_bundle_written(&self, success: bool) {
        let result = if success { "ok" } else { "failed" };
        self.ca_bundle_writes.get_or_create(&WriteLabels { result }).inc();
    }
}

#[cfg(test)]
mod tests {
    use runtime::metrics::MAX_APP_IDS;

    use super::*;

    fn from(address: u8) -> Origin<'static> {
        Origin { address: Some([10, 0, 0, address].into()), namespace: "shop" }
    }

    fn text(metrics: impl FnOnce(&Metrics)) -> String {
        let mut registry = Registry::default();
        metrics(&Metrics::register(&mut registry));
        runtime::metrics::exposition(&registry).unwrap()
    }

    /// `increase` does not see the events before the first sample of a series.
    #[test]
    fn the_series_of_the_alert_exist_before_the_first_review() {
        let text = text(|_| {});
        for (outcome, reason) in [("unlisted", ""), ("almost_asked", ""), ("denied", "app_id"), ("denied", "too_large")]
        {
            let line = format!("dapr_injector_reviews_total{{outcome=\"{outcome}\",reason=\"{reason}\"}} 0\n");
            assert!(text.contains(&line), "{line}{text}");
        }
    }

    #[test]
    fn every_event_is_counted_under_upstreams_name() {
        let text = text(|metrics| {
            metrics.requested();
            metrics.succeeded("web", from(1));
            metrics.failed("web", Reason::PodPatch, from(1));
            metrics.failed("", Reason::Patch, from(1));
            metrics.ca_bundle_written(true);
        });
        for line in [
            "dapr_injector_sidecar_injection_requests_total 1",
            "dapr_sidecar_injection_requests_total 1",
            "dapr_injector_sidecar_injection_succeeded_total{app_id=\"web\"} 1",
            "dapr_injector_sidecar_injection_failed_total{app_id=\"web\",reason=\"pod_patch\"} 1",
            "dapr_injector_sidecar_injection_failed_total{app_id=\"\",reason=\"patch\"} 1",
            "dapr_injector_ca_bundle_writes_total{result=\"ok\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }

    #[test]
    fn metric_names_are_the_golden_list() {
        let text = text(|metrics| metrics.ca_bundle_written(true));
        let names = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
        let names = names.collect::<Vec<_>>().join("\n") + "\n";
        testkit::golden(env!("CARGO_MANIFEST_DIR"), "tests/golden/metrics.txt", &names);
    }

    #[test]
    fn forged_reviews_do_not_use_up_the_labels_of_real_apps() {
        let text = text(|metrics| {
            for n in 0..MAX_APP_IDS + 7 {
                metrics.succeeded(&format!("forged-{n}"), from(1));
                metrics.failed(&format!("forged-{n}"), Reason::Patch, from(1));
            }
            metrics.succeeded("web", from(2));
        });
        let series = |start: &str| text.lines().filter(|line| line.starts_with(start)).count();
        assert!(text.contains("succeeded_total{app_id=\"_other\"} 7"));
        assert!(text.contains("succeeded_total{app_id=\"web\"} 1"));
        assert_eq!(series("dapr_injector_sidecar_injection_succeeded_total{"), MAX_APP_IDS + 1);
        assert_eq!(series("dapr_injector_sidecar_injection_failed_total{"), MAX_APP_IDS, "one was replaced");
    }
}
