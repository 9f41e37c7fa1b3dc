//! Names of all metrics. Each family gets one series.

use std::sync::Arc;

use prometheus_client::registry::Registry;
use sentry::clock::{ApiClock, unix_now};
use sentry::core::authority::issuer_record::Renewal;
use sentry::core::bundle::X509Bundle;
use sentry::metrics::{Metrics, Outcome, PhaseLabel, Reason};

use crate::support::Ca;

#[test]
fn metric_names_are_as_listed() {
    let mut registry = Registry::default();
    let metrics = Metrics::register(&mut registry);
    let reason = Reason { reason: "sign" };
    metrics.failure.get_or_create(&reason).inc();
    metrics.serving_failed.get_or_create(&reason).inc();
    metrics.bundle_problem.get_or_create(&reason).set(1);
    metrics.rotation_phase.get_or_create(&PhaseLabel { phase: "sign" }).set(1);
    metrics.rotation_blocked.get_or_create(&reason).set(1);
    metrics.retries.get_or_create(&reason).inc();
    metrics.turned_away.get_or_create(&reason).inc();
    metrics.show_server(Arc::default(), grpc_server::Admission::default());
    let outcome = Outcome { validator: "kubernetes", reason: "issued" };
    metrics.outcomes.get_or_create(&outcome).inc();
    metrics.latency.get_or_create(&outcome).observe(0.2);
    let bundle = X509Bundle::load(Ca::new(&rcgen::PKCS_ED25519).stored(), unix_now()).unwrap();
    metrics.show_bundle(&bundle);
    metrics.bundle_expiry(i64::MAX, 7);
    let health = runtime::health::Health::new();
    health.certificate(|| Some(7));
    metrics.show_certificate(health);
    metrics.renewal.show(Some(Renewal { obtained: 1, due: 2, end: 4 }), None);
    metrics.freshness.bundle_was_read();
    metrics.freshness.jwks_was_read();
    metrics.freshness.set_clock(ApiClock::default());
    let text = runtime::metrics::exposition(&registry).unwrap();
    let mut lines: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
    lines.sort_unstable();
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "tests/golden/metrics.txt", &format!("{}\n", lines.join("\n")));
    assert!(text.contains("\ndapr_sentry_issuercert_expiry_timestamp 7\n"), "no labels");
    assert!(text.contains("\ndapr_sentry_cert_sign_failure_total{reason=\"sign\"} 1\n"));
}

/// `increase` and `rate` do not see the events before the first sample of a series.
#[test]
fn the_series_of_alerts_and_dashboards_exist_before_the_first_request() {
    let mut registry = Registry::default();
    Metrics::register(&mut registry);
    let text = runtime::metrics::exposition(&registry).unwrap();
    for line in [
        r#"dapr_sentry_sign_requests_total{validator="kubernetes",reason="issued"} 0"#,
        r#"dapr_sentry_sign_requests_total{validator="kubernetes",reason="unavailable"} 0"#,
        r#"dapr_sentry_sign_requests_total{validator="jwks",reason="internal"} 0"#,
        r#"dapr_sentry_sign_duration_seconds_count{validator="kubernetes",reason="issued"} 0"#,
        r#"dapr_sentry_bundle_problem{reason="expired"} 0"#,
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
    }
}
