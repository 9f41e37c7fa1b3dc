//! What the owner of a resource learns about its problems: from Events, the log and metrics.

use std::sync::Arc;

use identity::Namespace;
use operator::core::api_kind::ApiKind;
use operator::core::secret_index::SecretState;
use operator::raw_object::RawObject;
use operator::report;
use operator::resource_store::{ResourceStore, Sizes};
use serde_json::{Value, json};
use testkit::log::LogLines;

use crate::cluster::{Cluster, CreatedEvent, Running};

struct Rig {
    cluster: Cluster,
    store: Arc<ResourceStore>,
    running: Running,
}

impl Rig {
    fn new() -> Self {
        let (cluster, mut store) = (Cluster::new(), None);
        let mut running = cluster.run(|_client, metrics, events, stop| {
            let (of_cluster, reports) = ResourceStore::new(metrics.clone());
            store = Some(of_cluster);
            async move { report::run(reports, metrics, events, stop).await.unwrap() }
        });
        let store = store.unwrap();
        running.registry.register_collector(Box::new(Sizes::of(&store)));
        Self { cluster, store, running }
    }

    fn apply(&self, kind: ApiKind, name: &str, version: u32, spec: &Value) {
        let metadata = json!({ "name": name, "namespace": "shop", "resourceVersion": version.to_string() });
        let json = json!({ "metadata": metadata, "spec": spec }).to_string();
        let raw: RawObject = serde_json::from_str(&json).unwrap();
        self.store.apply(kind, raw.stored(kind).unwrap());
    }

    fn observe(&self, secret: &str, observed: SecretState) {
        self.store.observe_secrets(&Namespace::parse("shop").unwrap(), vec![(secret.to_owned(), observed)]);
    }

    /// Waits for the Event with this reason on a resource. Returns its message.
    async fn event(&self, reason: &str, resource: &str) -> String {
        let is_meant = |event: &CreatedEvent| event.reason == reason && event.object == resource;
        let find = |cluster: &Cluster| cluster.events().into_iter().find(is_meant);
        self.cluster.until(reason, |cluster| find(cluster).is_some()).await;
        find(&self.cluster).unwrap().message
    }

    fn exposes(&self, series: &str) -> bool {
        self.running.metrics().lines().any(|line| line == series)
    }
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_cannot_be_read_is_reported_on_the_object_until_it_is_found() {
    let rig = Rig::new();
    let password = json!({ "name": "redisPassword", "secretKeyRef": { "name": "valkey", "key": "password" } });
    let spec = json!({ "type": "state.redis", "version": "v1", "metadata": [password] });
    rig.apply(ApiKind::Component, "orders", 1, &spec);
    rig.observe("valkey", SecretState::Missing);
    let message = rig.event("SecretMissing", "orders").await;
    assert!(message.starts_with("Secret \"valkey\" not found"), "{message}");
    rig.observe("valkey", SecretState::Refused("forbidden".to_owned()));
    let message = rig.event("SecretRefused", "orders").await;
    assert!(message.contains("forbidden"), "{message}");
    rig.observe("valkey", SecretState::Data([("password".to_owned(), b"hidden".to_vec())].into()));
    rig.event("Resolved", "orders").await;
    assert!(rig.exposes("dapr_operator_secrets_unresolved_total{kind=\"Component\"} 2"));
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_edit_is_reported_with_field_and_value_until_it_is_corrected() {
    let logged = LogLines::of("operator::report");
    let rig = Rig::new();
    let edit = |version: u32, timeout: &str| {
        let tracing = json!({ "samplingRate": "1", "otel": { "timeout": timeout } });
        rig.apply(ApiKind::Configuration, "settings", version, &json!({ "tracing": tracing }));
    };
    edit(1, "10s");
    edit(2, "10");
    let message = rig.event("Unreadable", "settings").await;
    let expected = "field spec.tracing.otel.timeout is \"10\" where a duration such as \"1h30m\" is allowed";
    assert!(message.starts_with(expected), "{message}");
    let names_both = |line: &String| line.contains("settings") && line.contains("spec.tracing.otel.timeout");
    assert!(logged.all().iter().any(names_both), "{:?}", logged.all());
    assert!(rig.exposes("dapr_operator_objects_refused_total{kind=\"Configuration\"} 1"));
    assert!(rig.exposes("dapr_operator_objects_unreadable{kind=\"Configuration\"} 1"));
    edit(3, "10s");
    rig.event("Resolved", "settings").await;
    assert!(rig.exposes("dapr_operator_objects_unreadable{kind=\"Configuration\"} 0"));
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_sidecars_of_1_19_would_skip_is_reported_until_it_is_corrected() {
    let rig = Rig::new();
    let edit = |version: u32, rules: usize| {
        let rule = json!({ "callers": [{ "appID": "cart" }], "activities": [{ "name": "Pay" }] });
        rig.apply(ApiKind::WorkflowAccessPolicy, "pay", version, &json!({ "rules": vec![rule; rules] }));
    };
    edit(1, 101);
    let message = rig.event("InvalidPolicy", "pay").await;
    assert!(message.starts_with("spec.rules has 101 entries where 100 are allowed. "), "{message}");
    edit(2, 100);
    rig.event("Resolved", "pay").await;
    rig.running.end().await;
}
