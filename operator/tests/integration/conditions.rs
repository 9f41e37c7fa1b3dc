//! The status of resources and the Events about their problems, with the real watches.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use identity::Namespace;
use operator::core::api_kind::ApiKind;
use operator::core::distribution::secret_index::SecretState;
use operator::core::reporting::condition::StatusMode;
use operator::reconcile::conditions::Conditions;
use operator::report;
use operator::resource_store::ResourceStore;
use operator::resource_store::sizes::Sizes;
use operator::watches::Watches;
use serde_json::{Value, json};
use testkit::api_server::{Fault, Verb};
use testkit::log::LogLines;
use tokio::time::sleep;

use crate::cluster::{Cluster, CreatedEvent, Running};

/// The leader of a cluster with the namespace `shop`.
pub struct Rig {
    pub cluster: Cluster,
    store: Arc<ResourceStore>,
    pub running: Running,
}

impl Rig {
    pub fn on(cluster: Cluster) -> Self {
        Self::with(cluster, StatusMode::Inform)
    }

    fn with(cluster: Cluster, mode: StatusMode) -> Self {
        let mut found = None;
        let mut running = cluster.run(|client, metrics, events, stop| {
            let (store, reports) = ResourceStore::new(metrics.clone());
            found = Some(Arc::clone(&store));
            let watches = Watches::new(client.clone(), None, Arc::clone(&store), metrics.clone());
            let conditions =
                Conditions::new(client, &Namespace::parse("dapr-system").unwrap(), store, events.clone(), mode);
            async move {
                let _ended = tokio::join!(
                    join_all(ApiKind::ALL.map(|kind| watches.clone().watch_kind(kind, stop.clone()))),
                    watches.clone().watch_pods(stop.clone()),
                    watches.clone().watch_services(stop.clone()),
                    report::run(reports, metrics, events, stop.clone()),
                    conditions.run(stop.clone()),
                );
            }
        });
        let store = found.unwrap();
        running.registry.register_collector(Box::new(Sizes::of(&store)));
        Self { cluster, store, running }
    }

    /// Keeps the status, and counts the generation.
    pub fn apply(&self, kind: ApiKind, name: &str, mut fields: Value) {
        let old = self.cluster.get(kind.plural(), "shop", name).unwrap_or_default();
        let generation = old["metadata"]["generation"].as_i64().unwrap_or_default() + 1;
        fields["metadata"] = json!({ "name": name, "namespace": "shop", "generation": generation });
        fields["status"] = old["status"].clone();
        self.cluster.put(kind.plural(), fields);
    }

    fn pod(&self, name: &str, app: &str) {
        let annotations = json!({ "dapr.io/enabled": "true", "dapr.io/app-id": app, "dapr.io/config": app });
        let labels = json!({ "dapr.io/sidecar-injected": "true" });
        let metadata = json!({ "name": name, "namespace": "shop", "annotations": annotations, "labels": labels });
        self.cluster.put("pods", json!({ "metadata": metadata }));
    }

    pub async fn observe(&self, secret: &str, observed: SecretState) {
        let key = operator::core::encoding::object::ObjectKey {
            namespace: Namespace::parse("shop").unwrap(),
            name: secret.into(),
        };
        self.cluster.until("a reference to the Secret", |_| self.store.refers_to_secret(&key)).await;
        self.store.observe_secrets(&key.namespace, vec![(key.name, observed)]);
    }

    /// Waits for the Event with this reason on a resource. Returns its message.
    pub async fn event(&self, reason: &str, resource: &str) -> String {
        let is_meant = |event: &CreatedEvent| event.reason == reason && event.object == resource;
        let find = |cluster: &Cluster| cluster.events().into_iter().find(is_meant);
        self.cluster.until(reason, |cluster| find(cluster).is_some()).await;
        find(&self.cluster).unwrap().message
    }

    /// Waits for the columns of a resource, as in `True 2 Valid`.
    async fn shows(&self, kind: ApiKind, name: &str, wanted: &str) {
        let columns = |cluster: &Cluster| {
            let status = &cluster.get(kind.plural(), "shop", name).unwrap()["status"];
            let ready = &status["conditions"][0];
            format!("{} {} {}", ready["status"], status["sidecarsInScope"], ready["reason"]).replace('"', "")
        };
        self.cluster.until(&format!("{name}: {wanted}"), |cluster| columns(cluster) == wanted).await;
    }
}

fn component(type_name: &str, scopes: &[&str]) -> Value {
    json!({ "spec": { "type": type_name, "version": "v1", "metadata": [] }, "scopes": scopes })
}

const LONG: Duration = Duration::from_mins(5);
const COMPONENT: ApiKind = ApiKind::Component;

#[tokio::test(start_paused = true)]
async fn a_condition_follows_the_other_objects_and_is_written_only_when_it_changes() {
    let rig = Rig::on(Cluster::new());
    let subscription = json!({ "spec": { "pubsubname": "bus", "topic": "t", "routes": { "default": "/t" } } });
    rig.apply(ApiKind::Subscription, "orders", subscription);
    rig.apply(COMPONENT, "carts", component("state.in-memory", &["cart"]));
    rig.shows(ApiKind::Subscription, "orders", "False 0 MissingPubsub").await;
    rig.shows(COMPONENT, "carts", "True 0 UnknownScope").await;

    // An app without pods.
    rig.cluster.put("services", json!({ "metadata": { "name": "cart-dapr", "namespace": "shop" } }));
    rig.apply(COMPONENT, "bus", component("pubsub.in-memory", &[]));
    rig.shows(COMPONENT, "carts", "True 0 Valid").await;
    rig.apply(ApiKind::Configuration, "web", json!({ "spec": {} }));
    for (pod, app) in [("a", "cart"), ("b", "cart"), ("c", "web")] {
        rig.pod(pod, app);
    }
    rig.shows(COMPONENT, "carts", "True 2 Valid").await;
    rig.shows(COMPONENT, "bus", "True 3 Valid").await;
    rig.shows(ApiKind::Subscription, "orders", "True 3 Valid").await;
    rig.shows(ApiKind::Configuration, "web", "True 1 Valid").await;
    rig.event("Resolved", "orders").await;

    let writes = rig.cluster.writes();
    sleep(LONG).await;
    assert_eq!(rig.cluster.writes(), writes);
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_repeats_neither_status_nor_event() {
    let first = Rig::on(Cluster::new());
    first.apply(COMPONENT, "carts", component("state.reddis", &[]));
    first.shows(COMPONENT, "carts", "False 0 UnknownType").await;
    assert!(first.event("UnknownType", "carts").await.contains("write \"state.redis\""));
    first.running.end().await;
    let next = Rig::on(first.cluster);
    sleep(LONG).await;
    assert_eq!((next.cluster.writes().len(), next.cluster.events().len()), (1, 1));
    next.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn without_a_status_in_the_crd_or_the_right_to_write_it_there_are_only_events() {
    for (has_status, tries) in [(false, 0), (true, 1)] {
        let (logged, cluster) = (LogLines::of("operator::reconcile"), Cluster::new());
        let refusal = Fault::Refusal(403, "User \"operator\" cannot patch resource \"components/status\"");
        cluster.fail(move |asked| (asked.method == "PATCH").then_some(refusal));
        if !has_status {
            cluster.remove("components/status");
        }
        let rig = Rig::on(cluster);
        for name in ["a", "b", "c"] {
            rig.apply(COMPONENT, name, component("state.reddis", &[]));
        }
        sleep(LONG).await;
        assert_eq!((rig.cluster.events().len(), rig.cluster.writes().len(), logged.count()), (3, tries, tries));
        rig.running.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_status_that_is_added_to_the_crd_is_written_soon_although_discovery_is_asked_seldom() {
    let cluster = Cluster::new();
    cluster.remove("components/status");
    let rig = Rig::on(cluster);
    rig.apply(COMPONENT, "a", component("state.reddis", &[]));
    sleep(Duration::from_mins(10)).await;
    let asked = rig.cluster.asked().into_iter().filter(|asked| asked.verb == Verb::Discover).count();
    assert!(asked <= 10 && rig.cluster.writes().is_empty(), "{asked} requests in ten minutes");
    rig.cluster.serve("/apis/dapr.io/v1alpha1", "components/status");
    // The API server does this when a CRD changes.
    rig.cluster.end_watches();
    sleep(Duration::from_secs(35)).await;
    assert_eq!(rig.cluster.writes().len(), 1);
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_resource_whose_status_is_refused_delays_no_other_and_is_tried_rarely() {
    let rig = Rig::on(Cluster::new());
    rig.cluster.fail(|asked| asked.path.ends_with("/a/status").then_some(Fault::Refusal(403, "denied by a policy")));
    for name in ["a", "b"] {
        rig.apply(COMPONENT, name, component("state.in-memory", &[]));
    }
    rig.shows(COMPONENT, "b", "True 0 Valid").await;
    sleep(LONG).await;
    let tries = rig.cluster.requests("PATCH", "/a/status").len();
    assert!((5..=10).contains(&tries), "{tries}");
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn no_status_is_written_while_a_replica_of_another_release_runs() {
    let rig = Rig::on(Cluster::new());
    for name in ["ours", "upstreams"] {
        let metadata = json!({ "name": name, "namespace": "dapr-system", "labels": { "pod-template-hash": name } });
        rig.cluster.put("pods", json!({ "metadata": metadata }));
    }
    rig.apply(COMPONENT, "carts", component("state.in-memory", &[]));
    sleep(LONG).await;
    assert_eq!(rig.cluster.writes(), Vec::<String>::new());
    rig.cluster.delete("pods", "dapr-system", "upstreams");
    rig.shows(COMPONENT, "carts", "True 0 Valid").await;
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn many_warnings_leave_room_for_the_event_of_an_error_and_get_theirs_later() {
    let rig = Rig::on(Cluster::new());
    for number in 0..60 {
        rig.apply(COMPONENT, &format!("c{number}"), component("state.in-memory", &["nobody"]));
    }
    rig.event("UnknownScope", "c0").await;
    rig.apply(COMPONENT, "wrong", component("state.reddis", &[]));
    rig.event("UnknownType", "wrong").await;
    sleep(Duration::from_mins(22)).await;
    assert_eq!(rig.cluster.events().len(), 61);
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn in_a_very_large_namespace_each_resource_is_checked_alone() {
    let rig = Rig::on(Cluster::new());
    rig.apply(ApiKind::HttpEndpoint, "large", json!({ "spec": { "baseUrl": "x".repeat(1 << 20) } }));
    rig.apply(COMPONENT, "wrong", component("state.reddis", &[]));
    rig.apply(COMPONENT, "carts", component("state.in-memory", &["nobody"]));
    rig.shows(COMPONENT, "wrong", "False 0 UnknownType").await;
    rig.shows(COMPONENT, "carts", "True 0 Valid").await;
    rig.shows(ApiKind::HttpEndpoint, "large", "True 0 NotChecked").await;
    assert!(rig.cluster.get("httpendpoints", "shop", "large").unwrap()["status"].to_string().contains("too large"));
    let carts = rig.cluster.get("components", "shop", "carts").unwrap();
    assert!(carts["status"].to_string().contains("too many resources"), "{carts}");
    rig.running.end().await;
}

#[tokio::test(start_paused = true)]
async fn ready_is_false_only_on_request_and_each_mode_replaces_what_another_has_left() {
    let cluster = Cluster::new();
    for (name, type_name, ready) in [("sound", "state.in-memory", "True"), ("wrong", "state.reddis", "False")] {
        let mut stored = component(type_name, &[]);
        stored["metadata"] = json!({ "name": name, "namespace": "shop", "generation": 1 });
        // As release 1.19.0 writes it.
        stored["status"] = json!({ "sidecarsInScope": 0, "conditions": [{
            "type": "Ready", "status": ready, "reason": "R", "message": "m", "observedGeneration": 1,
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        }] });
        cluster.put("components", stored);
    }
    let conditions = |name| {
        let stored = cluster.get("components", "shop", name).unwrap();
        let all = stored["status"]["conditions"].as_array().into_iter().flatten();
        all.map(|one| format!("{}={}", one["type"], one["status"]).replace('"', "")).collect::<Vec<_>>().join(" ")
    };
    for (mode, wanted, writes) in [
        (StatusMode::Inform, ["Valid=True Ready=True", "Valid=False"], 2),
        (StatusMode::Strict, ["Valid=True Ready=True", "Valid=False Ready=False"], 3),
        (StatusMode::Off, ["", ""], 5),
        (StatusMode::Off, ["", ""], 5),
    ] {
        let rig = Rig::with(cluster.clone(), mode);
        sleep(LONG).await;
        assert_eq!(["sound", "wrong"].map(conditions), wanted, "{mode:?}");
        assert_eq!(cluster.writes().len(), writes, "{mode:?}");
        rig.running.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn every_problem_can_be_suppressed_by_its_reason_or_its_code() {
    let rig = Rig::on(Cluster::new());
    let mut wrong = component("state.reddis", &[]);
    wrong["spec"]["metadata"] = json!([{ "name": "password", "secretKeyRef": { "name": "absent", "key": "k" } }]);
    rig.apply(COMPONENT, "carts", wrong);
    rig.observe("absent", SecretState::Missing).await;
    for (words, wanted) in [
        ("DAPR1010", "False 0 SecretMissing"),
        ("DAPR1009", "False 0 UnknownType"),
        ("SecretMissing, UnknownType", "True 0 Valid"),
    ] {
        let annotations = json!({ "analyze.dapr.io/suppress": words });
        rig.cluster.edit("components", "shop", "carts", |carts| carts["metadata"]["annotations"] = annotations);
        rig.shows(COMPONENT, "carts", wanted).await;
    }
    rig.running.end().await;
}
