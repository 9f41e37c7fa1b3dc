//! The evictions before a root ends, against an API server in this process. The tests play the controllers.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use operator::old_roots::OldRoots;
use serde_json::{Value, json};
use testkit::api_server::Fault;
use testkit::ca::TestCa;
use tokio::time::sleep;

use crate::cluster::{Cluster, Running, gate};

const HOUR: Duration = Duration::from_hours(1);

/// A cluster in a rotation. `cart` has two pods with only the old root, and `till` has one.
struct Shop {
    cluster: Cluster,
    old: String,
    both: String,
}

impl Shop {
    fn new(days_left: i64) -> Self {
        let old = TestCa::new().root_pem();
        let shop = Self { cluster: Cluster::new(), both: TestCa::new().root_pem() + &old, old };
        shop.publish(days_left);
        shop.injector(1, &shop.both);
        for (name, replicas) in [("cart", 2), ("till", 1)] {
            let spec = json!({"replicas": replicas, "selector": {}});
            shop.cluster.put(
                "replicasets",
                json!({"metadata": {"namespace": "shop", "name": name, "uid": name}, "spec": spec}),
            );
        }
        for name in ["cart-0", "cart-1", "till-0"] {
            shop.cluster.put("pods", pod(name, &shop.old, "True"));
        }
        shop
    }

    fn publish(&self, days_left: i64) {
        let end = Timestamp::now() + SignedDuration::from_hours(24 * days_left);
        let annotations = json!({"dapr.io/old-root-end": end.to_string()});
        let metadata = json!({"namespace": "dapr-system", "name": "dapr-trust-bundle", "annotations": annotations});
        self.cluster.put("configmaps", json!({"metadata": metadata, "data": {"ca.crt": self.both}}));
    }

    fn injector(&self, ready: u8, anchors: &str) {
        let metadata = json!({"namespace": "dapr-system", "name": "dapr-sidecar-injector"});
        self.cluster.put("deployments", json!({"metadata": metadata, "status": {"readyReplicas": ready}}));
        let webhook = json!({"name": "w", "clientConfig": {"caBundle": BASE64_STANDARD.encode(anchors)}});
        let configuration = json!({"metadata": {"name": "dapr-sidecar-injector"}, "webhooks": [webhook]});
        self.cluster.put("mutatingwebhookconfigurations", configuration);
    }

    fn run(&self) -> Running {
        self.cluster.run(|client, metrics, events, stop| {
            let (before, metrics) = (45 * 24 * HOUR, metrics.root_evictions);
            OldRoots { gate: gate(client, &[]), anchors_key: "ca.crt".into(), before, events, metrics }.run(stop)
        })
    }

    async fn pods_after(&self, time: Duration) -> Vec<String> {
        sleep(time).await;
        self.cluster.keys("pods").into_iter().map(|(_, _, name)| name).collect()
    }

    fn has_event(&self, reason: &str, object: &str, text: &str) -> bool {
        let events = self.cluster.events();
        events.iter().any(|event| event.reason == reason && event.object == object && event.message.contains(text))
    }
}

fn pod(name: &str, anchors: &str, ready: &str) -> Value {
    let app = name.split('-').next().unwrap();
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": app, "uid": app, "controller": true});
    json!({
        "metadata": {"namespace": "shop", "name": name, "ownerReferences": [owner]},
        "spec": {"containers": [{"name": "daprd", "env": [{"name": "DAPR_TRUST_ANCHORS", "value": anchors}]}]},
        "status": {"conditions": [{"type": "Ready", "status": ready}]},
    })
}

fn has_stopped(running: &Running, reason: &str) -> bool {
    running.metrics().contains(&format!("dapr_operator_root_evictions_stopped{{reason=\"{reason}\"}} 1"))
}

#[tokio::test(start_paused = true)]
async fn nothing_is_evicted_before_its_time_or_before_the_injector_has_the_root() {
    let shop = Shop::new(46);
    let running = shop.run();
    assert_eq!(shop.pods_after(HOUR / 2).await.len(), 3);
    assert_eq!(shop.cluster.requests("GET", "/pods").len(), 1, "all pods are listed seldom");
    shop.publish(44);
    for (ready, anchors) in [(0, &shop.both), (1, &shop.old)] {
        shop.injector(ready, anchors);
        assert_eq!(shop.pods_after(HOUR / 4).await.len(), 3);
        assert!(has_stopped(&running, "injector"));
    }
    shop.injector(1, &shop.both);
    assert_eq!(shop.pods_after(HOUR / 30).await, ["cart-1", "till-0"]);
    assert!(!has_stopped(&running, "injector") && shop.has_event("DaprRootEviction", "cart", "cart-0 is evicted"));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_missing_replacement_stops_its_workload_and_holds_up_the_others_for_a_while() {
    let shop = Shop::new(2);
    let running = shop.run();
    assert_eq!(shop.pods_after(HOUR / 8).await, ["cart-1", "till-0"]);
    assert!(has_stopped(&running, "replacement") && shop.has_event("DaprRootEvictionsStopped", "cart", "cart-0"));
    shop.cluster.put("pods", pod("cart-2", &shop.both, "False"));
    assert_eq!(shop.pods_after(HOUR).await, ["cart-1", "cart-2"]);
    shop.cluster.put("pods", pod("cart-2", &shop.both, "True"));
    shop.cluster.delete("replicasets", "shop", "till");
    assert_eq!(shop.pods_after(HOUR / 20).await, ["cart-2"]);
    assert!(!has_stopped(&running, "replacement"), "a controller that is gone needs no replacement");
    assert!(running.metrics().contains("dapr_operator_root_evictions_total 3"));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn an_only_pod_gets_a_warning_and_goes_in_the_last_days() {
    let shop = Shop::new(4);
    shop.cluster.edit("replicasets", "shop", "cart", |set| {
        set["metadata"]["annotations"]["restart.dapr.io/skip"] = json!("yes");
    });
    let running = shop.run();
    assert_eq!(shop.pods_after(HOUR / 4).await.len(), 3);
    assert!(shop.has_event("DaprRootEvictionBlocked", "till", "is not evicted until"));
    assert!(shop.has_event("DaprRootEvictionBlocked", "cart", "restart.dapr.io/skip"));
    shop.publish(3);
    assert_eq!(shop.pods_after(HOUR / 4).await, ["cart-0", "cart-1"]);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_eviction_is_reported_and_repeated_and_never_becomes_a_deletion() {
    for (code, message) in [(429, "the disruption budget forbids it"), (403, "cannot create resource pods/eviction")] {
        let shop = Shop::new(2);
        shop.cluster.fail(move |asked| {
            (asked.path.contains("/pods/cart-") && asked.method == "POST").then_some(Fault::Refusal(code, message))
        });
        let running = shop.run();
        assert_eq!(shop.pods_after(HOUR / 60).await, ["cart-0", "cart-1"]);
        shop.cluster.put("pods", pod("till-1", &shop.both, "True"));
        assert_eq!(shop.pods_after(HOUR / 4).await, ["cart-0", "cart-1", "till-1"]);
        assert!(shop.has_event("DaprRootEvictionBlocked", "cart", message));
        assert!(shop.cluster.writes().iter().all(|write| write.starts_with("POST") && write.ends_with("/eviction")));
        shop.cluster.heal();
        assert_eq!(shop.pods_after(HOUR / 20).await, ["cart-1", "till-1"]);
        running.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_leaves_a_controller_alone_whose_new_pod_is_not_ready() {
    let shop = Shop::new(2);
    shop.cluster.put("pods", pod("cart-0", &shop.both, "False"));
    let running = shop.run();
    assert_eq!(shop.pods_after(HOUR / 4).await, ["cart-0", "cart-1"]);
    assert!(shop.has_event("DaprRootEvictionBlocked", "cart", "not ready"));
    running.end().await;
}
