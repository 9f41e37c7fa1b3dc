//! The names, types and labels of all metrics are API.

use std::time::Duration;

use grpc_server::Admission;
use informer::{Collection, Informer};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ApiResource;
use operator::core::api_kind::ApiKind;
use operator::core::conversion::Problem;
use operator::core::conversion::crd_claim::State;
use operator::core::distribution::secret_fetches::FetchOutcome;
use operator::metrics::Metrics;
use operator::resource_store::ResourceStore;
use operator::resource_store::sizes::Sizes;
use prometheus_client::registry::Registry;
use testkit::api_server::ApiServer;

#[tokio::test(start_paused = true)]
async fn metric_names_and_labels_are_as_recorded() {
    let mut registry = Registry::default();
    let metrics = Metrics::register(&mut registry);
    let (store, _reports) = ResourceStore::new(metrics.clone());
    registry.register_collector(Box::new(Sizes::of(&store)));
    registry.sub_registry_with_prefix("dapr_operator").register_collector(Box::new(Admission::default()));
    let before = runtime::metrics::exposition(&registry).unwrap();
    assert!(!before.contains("dapr_operator_service_created_total{"), "no series before its first increment");
    metrics.service_created("shop", "app");
    metrics.service_updated("shop", "app");
    metrics.service_deleted("shop", "app");
    metrics.object_refused(ApiKind::Component);
    metrics.secret_unresolved(ApiKind::Component);
    metrics.event_merged(ApiKind::Component);
    metrics.event_sent(ApiKind::Component, Duration::from_mins(1));
    drop(metrics.hold(ApiKind::Component));
    metrics.report_dropped();
    metrics.webhook.converted_in_part(Problem::Malformed);
    metrics.webhook.set_crd_state(State::InPlace);
    metrics.secret_fetched(FetchOutcome::Found);
    metrics.set_secrets_missing(2);
    let pods = Collection::new(&ApiResource::erase::<Pod>(&()));
    let _pods = metrics.informers().add("Pod", Informer::new(ApiServer::new().client(), pods));
    let text = runtime::metrics::exposition(&registry).unwrap();
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "tests/golden/metrics.txt", &sorted(&text));
}

/// Sorts the series of each metric, except the buckets of a histogram.
fn sorted(text: &str) -> String {
    let mut lines: Vec<&str> = text.lines().collect();
    for series in lines.chunk_by_mut(|one, other| !one.starts_with('#') && !other.starts_with('#')) {
        if !series.iter().any(|line| line.contains("_bucket{")) {
            series.sort_unstable();
        }
    }
    lines.join("\n") + "\n"
}
