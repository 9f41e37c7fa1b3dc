//! The watchdog against an API server in this process.

use std::time::Duration;

use operator::args::WatchdogPeriod;
use operator::core::eviction::watchdog::Labelling;
use operator::reconcile::watchdog::Watchdog;
use serde_json::{Value, json};
use testkit::api_server::Fault;
use testkit::log::LogLines;
use tokio::time::sleep;

use crate::cluster::{Cluster, Running, gate};

const OFTEN: WatchdogPeriod = WatchdogPeriod::Every(Duration::from_secs(10));

fn watch(cluster: &Cluster, period: WatchdogPeriod, labelling: Labelling, per_minute: i32) -> Running {
    cluster.run(move |client, _metrics, events, stop| {
        Watchdog::new(gate(client, &[]), labelling, per_minute, events).run(period, stop)
    })
}

fn watch_often(cluster: &Cluster) -> Running {
    watch(cluster, OFTEN, Labelling::Off, 0)
}

/// A cluster with a ready injector, whose webhook selects all pods.
fn with_injector() -> Cluster {
    let cluster = Cluster::new();
    injector(&cluster, 1);
    cluster.put(
        "mutatingwebhookconfigurations",
        json!({ "metadata": { "name": "dapr-sidecar-injector" }, "webhooks": [{
            "name": "sidecar-injector.dapr.io", "clientConfig": {}, "sideEffects": "None",
            "admissionReviewVersions": ["v1"] }] }),
    );
    cluster
}

fn injector(cluster: &Cluster, ready: u32) {
    cluster.put(
        "deployments",
        json!({ "metadata": { "name": "dapr-sidecar-injector", "namespace": "dapr-system" },
            "status": { "readyReplicas": ready } }),
    );
}

fn pod(name: &str) -> Value {
    json!({
        "metadata": {
            "name": name, "namespace": "shop", "creationTimestamp": "2024-01-01T00:00:00Z",
            "annotations": { "dapr.io/enabled": "true", "dapr.io/app-id": "cart" },
            "ownerReferences": [
                { "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "cart-1", "uid": "rs", "controller": true }],
        },
        "spec": { "containers": [{ "name": "app" }] },
    })
}

fn with_sidecar(name: &str) -> Value {
    let mut pod = pod(name);
    pod["spec"]["containers"] = json!([{ "name": "app" }, { "name": "daprd" }]);
    pod["status"] = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
    pod
}

fn is_gone(cluster: &Cluster, name: &str) -> bool {
    cluster.get("pods", "shop", name).is_none()
}

#[tokio::test(start_paused = true)]
async fn no_injector_deployment_or_0_ready_replicas_deletes_nothing_and_the_pass_counts_as_failed() {
    let cluster = Cluster::new();
    cluster.put("pods", pod("cart"));
    let running = watch(&cluster, WatchdogPeriod::Once, Labelling::Off, 0);
    sleep(Duration::from_mins(1)).await;
    injector(&cluster, 0);
    sleep(Duration::from_mins(1)).await;
    assert_eq!(cluster.writes(), Vec::<String>::new());
    assert!(
        cluster.requests("GET", "/deployments/dapr-sidecar-injector").len() > 20,
        "a pass that failed is tried again soon"
    );
    injector(&cluster, 1);
    cluster.put(
        "mutatingwebhookconfigurations",
        json!({ "metadata": { "name": "dapr-sidecar-injector" }, "webhooks": [{
        "name": "w", "clientConfig": {}, "sideEffects": "None", "admissionReviewVersions": ["v1"] }] }),
    );
    cluster.until("the pod is evicted", |c| is_gone(c, "cart")).await;
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn without_candidate_pods_the_pass_succeeds() {
    let cluster = with_injector();
    let running = watch(&cluster, WatchdogPeriod::Once, Labelling::Off, 0);
    sleep(Duration::from_mins(10)).await;
    assert_eq!(cluster.requests("GET", "/pods").len(), 1, "one pass that succeeded is enough");
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_without_its_sidecar_is_evicted_by_its_uid_with_an_event_on_it_and_its_controller() {
    let cluster = with_injector();
    cluster.put("pods", pod("cart"));
    let uid = cluster.get("pods", "shop", "cart").unwrap()["metadata"]["uid"].clone();
    let running = watch_often(&cluster);
    cluster.until("both Events", |c| c.events().len() == 2).await;
    assert!(is_gone(&cluster, "cart"));
    let evictions = cluster.requests("POST", "/cart/eviction");
    assert_eq!(evictions[0]["deleteOptions"]["preconditions"]["uid"], uid);
    assert_eq!(evictions[0]["metadata"]["name"], "cart");
    let mut about: Vec<_> = cluster.events().into_iter().map(|event| (event.reason, event.object)).collect();
    about.sort();
    let reason = || "DaprSidecarMissing".to_owned();
    assert_eq!(about, [(reason(), "cart".to_owned()), (reason(), "cart-1".to_owned())]);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn repeated_passes_do_not_delete_pods_with_sidecars() {
    let cluster = with_injector();
    cluster.put("pods", with_sidecar("cart"));
    let mut labelled = pod("labelled");
    labelled["metadata"]["labels"] = json!({ "dapr.io/sidecar-injected": "true" });
    cluster.put("pods", labelled);
    let running = watch_often(&cluster);
    sleep(Duration::from_mins(10)).await;
    assert!(cluster.requests("GET", "/pods").len() > 50);
    assert_eq!(cluster.writes(), Vec::<String>::new());
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_was_created_anew_meanwhile_is_not_evicted() {
    let cluster = with_injector();
    cluster.put("pods", pod("a"));
    let mut b = pod("b");
    b["metadata"]["creationTimestamp"] = json!("2023-01-01T00:00:00Z");
    cluster.put("pods", b);
    let running = watch(&cluster, OFTEN, Labelling::Off, 1);
    cluster.until("the first is evicted", |c| is_gone(c, "a")).await;
    cluster.delete("pods", "shop", "b");
    cluster.put("pods", pod("c"));
    cluster.put("pods", with_sidecar("b"));
    cluster.until("the next is evicted", |c| is_gone(c, "c")).await;
    assert!(!is_gone(&cluster, "b"));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_is_deleted_by_uid_and_version_where_eviction_is_not_granted() {
    let cluster = with_injector();
    cluster.put("pods", pod("cart"));
    let message = "pods \"cart\" is forbidden: User \"u\" cannot create resource \"pods/eviction\"";
    cluster.fail(move |asked| asked.path.ends_with("/eviction").then_some(Fault::Refusal(403, message)));
    let seen = cluster.get("pods", "shop", "cart").unwrap()["metadata"].clone();
    let running = watch_often(&cluster);
    cluster.until("the pod is deleted", |c| is_gone(c, "cart")).await;
    let preconditions = cluster.requests("DELETE", "/cart")[0]["preconditions"].clone();
    assert_eq!(preconditions, json!({ "uid": seen["uid"], "resourceVersion": seen["resourceVersion"] }));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_whose_eviction_an_admission_rule_forbids_is_not_deleted() {
    let cluster = with_injector();
    cluster.put("pods", pod("cart"));
    cluster.fail(|asked| asked.path.ends_with("/eviction").then_some(Fault::Refusal(403, "admission webhook says no")));
    let running = watch_often(&cluster);
    sleep(Duration::from_mins(10)).await;
    assert!(!is_gone(&cluster, "cart"));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_a_disruption_budget_protects_is_tried_again_and_reported_once() {
    for period in [OFTEN, WatchdogPeriod::Once] {
        let cluster = with_injector();
        cluster.put("pods", pod("cart"));
        let message = "Cannot evict pod as it would violate the pod's disruption budget.";
        cluster.fail(move |asked| asked.path.ends_with("/eviction").then_some(Fault::Refusal(429, message)));
        let running = watch(&cluster, period, Labelling::Off, 0);
        sleep(Duration::from_mins(30)).await;
        assert!(cluster.requests("POST", "/eviction").len() > 20);
        let events = cluster.events();
        assert_eq!(events.len(), 1, "{events:?}");
        assert!(events[0].message.contains("disruption budget"), "{events:?}");
        cluster.heal();
        cluster.until("it is evicted at last", |c| is_gone(c, "cart")).await;
        running.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_odd_pod_is_left_out_alone() {
    let cluster = with_injector();
    let mut odd = pod("odd");
    odd["spec"]["containers"] = json!("none");
    cluster.put("pods", odd);
    cluster.put("pods", pod("cart"));
    let running = watch_often(&cluster);
    cluster.until("the other is evicted", |c| is_gone(c, "cart")).await;
    assert!(!is_gone(&cluster, "odd"));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_namespace_that_may_not_be_listed_does_not_stop_the_watchdog_elsewhere() {
    let cluster = with_injector();
    cluster.put("pods", pod("cart"));
    cluster.fail(|asked| asked.path.contains("/namespaces/gone/").then_some(Fault::Refusal(403, "no")));
    let running = cluster.run(|client, _metrics, events, stop| {
        Watchdog::new(gate(client, &["gone", "shop", "dapr-system"]), Labelling::Off, 0, events).run(OFTEN, stop)
    });
    cluster.until("the pod is evicted", |c| is_gone(c, "cart")).await;
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn the_label_patch_happens_only_with_the_flag_and_keeps_other_labels() {
    let cluster = with_injector();
    let mut cart = with_sidecar("cart");
    cart["metadata"]["labels"] = json!({ "app": "cart" });
    cluster.put("pods", cart);
    let running = watch_often(&cluster);
    sleep(Duration::from_mins(1)).await;
    assert_eq!(cluster.writes(), Vec::<String>::new());
    running.end().await;
    let running = watch(&cluster, OFTEN, Labelling::On, 0);
    sleep(Duration::from_mins(10)).await;
    assert_eq!(cluster.writes().len(), 1, "patching is idempotent");
    let labels = cluster.get("pods", "shop", "cart").unwrap()["metadata"]["labels"].clone();
    assert_eq!(labels, json!({ "app": "cart", "dapr.io/watchdog-patched": "true" }));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn pods_that_the_webhook_does_not_select_are_left() {
    let cluster = with_injector();
    cluster.edit("mutatingwebhookconfigurations", "", "dapr-sidecar-injector", |webhook| {
        webhook["webhooks"][0]["namespaceSelector"] = json!({ "matchLabels": { "team": "a" } });
    });
    cluster.put("namespaces", json!({ "metadata": { "name": "shop", "labels": { "team": "b" } } }));
    cluster.put("pods", pod("cart"));
    let running = watch_often(&cluster);
    sleep(Duration::from_mins(1)).await;
    assert!(!is_gone(&cluster, "cart"));
    cluster.edit("namespaces", "", "shop", |namespace| namespace["metadata"]["labels"]["team"] = json!("a"));
    cluster.until("it is evicted", |c| is_gone(c, "cart")).await;
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn pods_that_keep_coming_back_without_a_sidecar_are_left_after_a_few() {
    let cluster = with_injector();
    // Without the right to read the webhook.
    cluster.fail(|asked| asked.path.contains("mutatingwebhook").then_some(Fault::Refusal(403, "no")));
    let running = watch_often(&cluster);
    let mut evicted = 0;
    for n in 0..120 {
        let mut pod = pod(&format!("cart-{n}"));
        pod["metadata"]["creationTimestamp"] = json!(format!("2024-01-01T00:{:02}:{:02}Z", n / 60, n % 60));
        cluster.put("pods", pod);
        sleep(Duration::from_secs(25)).await;
        evicted += u32::from(is_gone(&cluster, &format!("cart-{n}")));
        cluster.delete("pods", "shop", &format!("cart-{n}"));
    }
    assert_eq!(evicted, 4, "the first, and three that came back");
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn many_pods_of_a_namespace_do_not_fill_the_log() {
    let logged = LogLines::of("operator::reconcile::watchdog");
    let cluster = with_injector();
    for n in 0..30 {
        let mut pod = pod(&format!("cart-{n}"));
        pod["metadata"]["ownerReferences"][0]["kind"] = json!("TaskRun");
        cluster.put("pods", pod);
    }
    let running = watch_often(&cluster);
    sleep(Duration::from_secs(30)).await;
    assert_eq!(logged.count(), 10);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn evictions_are_spaced_and_stop_when_the_injector_goes() {
    let cluster = with_injector();
    for n in 0..10 {
        cluster.put("pods", pod(&format!("cart-{n}")));
    }
    let running = watch(&cluster, OFTEN, Labelling::Off, 2);
    sleep(Duration::from_secs(100)).await;
    assert_eq!(cluster.requests("POST", "/eviction").len(), 4, "the first is free, then one in 30 s");
    injector(&cluster, 0);
    sleep(Duration::from_mins(5)).await;
    assert_eq!(cluster.requests("POST", "/eviction").len(), 4);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_for_which_its_stateful_set_waits_does_not_wait_for_the_others() {
    for (policy, is_evicted) in [("OrderedReady", true), ("Parallel", false)] {
        let (cluster, mut first) = (with_injector(), pod("cart-1-0"));
        let metadata = json!({ "namespace": "shop", "name": "cart-1", "uid": "rs" });
        cluster.put(
            "statefulsets",
            json!({ "metadata": metadata, "spec": { "replicas": 3, "podManagementPolicy": policy } }),
        );
        first["metadata"]["ownerReferences"][0]["kind"] = json!("StatefulSet");
        cluster.put("pods", first);
        let running = watch_often(&cluster);
        sleep(Duration::from_mins(1)).await;
        assert_eq!(is_gone(&cluster, "cart-1-0"), is_evicted, "{policy}");
        running.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replacement_that_does_not_come_is_reported_even_after_a_single_pass() {
    let (cluster, mut only) = (with_injector(), pod("cart"));
    let metadata = json!({ "namespace": "shop", "name": "cart-1", "uid": "rs" });
    cluster.put("replicasets", json!({ "metadata": metadata, "spec": { "replicas": 1 } }));
    only["status"] = with_sidecar("ready")["status"].take();
    cluster.put("pods", only);
    let running = watch(&cluster, WatchdogPeriod::Once, Labelling::Off, 0);
    sleep(Duration::from_mins(7)).await;
    assert!(cluster.events().iter().any(|it| it.object == "cart-1" && it.message.contains("no ready replacement")));
    running.end().await;
}
