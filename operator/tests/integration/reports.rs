//! What the owner of a resource learns about its problems: from Events, the log and metrics.

use operator::core::api_kind::ApiKind;
use operator::core::distribution::secret_index::SecretState;
use serde_json::json;
use testkit::log::LogLines;

use crate::cluster::Cluster;
use crate::conditions::Rig;

impl Rig {
    fn exposes(&self, series: &str) -> bool {
        self.running.metrics().lines().any(|line| line == series)
    }
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_cannot_be_read_is_reported_on_the_object_until_it_is_found() {
    let rig = Rig::on(Cluster::new());
    let password = json!({ "name": "redisPassword", "secretKeyRef": { "name": "valkey", "key": "password" } });
    let spec = json!({ "type": "state.redis", "version": "v1", "metadata": [{ "name": "redisHost", "value": "h" }, password] });
    rig.apply(ApiKind::Component, "orders", json!({ "spec": spec }));
    rig.observe("valkey", SecretState::Missing).await;
    let message = rig.event("SecretMissing", "orders").await;
    assert!(message.starts_with("Secret \"valkey\" not found"), "{message}");
    rig.observe("valkey", SecretState::Refused("forbidden".to_owned())).await;
    let message = rig.event("SecretRefused", "orders").await;
    assert!(message.contains("forbidden"), "{message}");
    rig.observe("valkey", SecretState::Data([("password".to_owned(), b"hidden".to_vec())].into(), "1".into())).await;
    rig.event("Resolved", "orders").await;
    assert!(rig.exposes("dapr_operator_secrets_unresolved_total{kind=\"Component\"} 2"));
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_edit_is_reported_with_field_and_value_until_it_is_corrected() {
    let logged = LogLines::of("operator::report");
    let rig = Rig::on(Cluster::new());
    let edit = |timeout: &str| {
        let tracing = json!({ "samplingRate": "1", "otel": { "endpointAddress": "c:4317", "protocol": "grpc", "timeout": timeout } });
        rig.apply(ApiKind::Configuration, "settings", json!({ "spec": { "tracing": tracing } }));
    };
    edit("10s");
    edit("10");
    let message = rig.event("Unreadable", "settings").await;
    let expected = "field spec.tracing.otel.timeout is \"10\" where a duration such as \"1h30m\" is allowed";
    assert!(message.starts_with(expected), "{message}");
    let names_both = |line: &String| line.contains("settings") && line.contains("spec.tracing.otel.timeout");
    assert!(logged.all().iter().any(names_both), "{:?}", logged.all());
    assert!(rig.exposes("dapr_operator_objects_refused_total{kind=\"Configuration\"} 1"));
    assert!(rig.exposes("dapr_operator_objects_unreadable{kind=\"Configuration\"} 1"));
    edit("10s");
    rig.event("Resolved", "settings").await;
    assert!(rig.exposes("dapr_operator_objects_unreadable{kind=\"Configuration\"} 0"));
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_sidecars_of_1_19_would_skip_is_reported_until_it_is_corrected() {
    let rig = Rig::on(Cluster::new());
    let edit = |rules: usize| {
        let rule = json!({ "callers": [{ "appID": "cart" }], "activities": [{ "name": "Pay" }] });
        rig.apply(ApiKind::WorkflowAccessPolicy, "pay", json!({ "spec": { "rules": vec![rule; rules] } }));
    };
    edit(101);
    let message = rig.event("InvalidPolicy", "pay").await;
    assert!(message.starts_with("spec.rules has 101 entries where 100 are allowed. "), "{message}");
    edit(100);
    rig.event("Resolved", "pay").await;
    rig.running.end().await;
}
