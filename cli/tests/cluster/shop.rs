//! A cluster with two replicas of the operator, each of which serves one pod of the app `cart`.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::api_server::World;

fn pod(metadata: &Value, container: &str, address: &str) -> Value {
    json!({
        "kind": "Pod",
        "metadata": metadata,
        "spec": {"containers": [{"name": container, "image": format!("{container}:1.18.3")}]},
        "status": {
            "podIP": address,
            "conditions": [{"type": "Ready", "status": "True"}],
            "containerStatuses": [{"name": container, "ready": true, "state": {"running": {}}}],
        },
    })
}

pub fn app_pod(name: &str, app_id: &str, address: &str) -> Value {
    let annotations = json!({"dapr.io/enabled": "true", "dapr.io/app-id": app_id, "dapr.io/app-port": "8080"});
    pod(&json!({"namespace": "shop", "name": name, "annotations": annotations}), "daprd", address)
}

pub fn resource(kind: &str, name: &str, spec: &Value, scopes: &[&str]) -> Value {
    json!({"kind": kind, "metadata": {"namespace": "shop", "name": name, "generation": 2}, "spec": spec, "scopes": scopes})
}

pub fn component(name: &str, kind: &str, scopes: &[&str]) -> Value {
    resource("Component", name, &json!({"type": kind, "version": "v1", "metadata": []}), scopes)
}

/// `cart-1` lacks the last change of `carts`, no pod gets `locked`, and the app has actors but no store for them.
pub fn world() -> World {
    let ago = |hours| Timestamp::now() - SignedDuration::from_hours(hours);
    let sent = |name, generation, hours| json!({"kind": "Component", "name": name, "generation": generation, "at": ago(hours)});
    let held = |name, reason| json!({"kind": "Component", "name": name, "reason": reason, "since": ago(3)});
    let served = [
        json!({"sent": [sent("events", 2, 3), sent("carts", 2, 3)], "withheld": [held("locked", "SecretMissing")]}),
        json!({
            "sent": [sent("events", 2, 5), sent("carts", 1, 5)],
            "withheld": [held("locked", "SecretMissing"), held("carts", "Queued")],
        }),
    ];
    let metadata = json!({
        "runtimeVersion": "1.18.3",
        "enabledFeatures": ["HotReload"],
        "components": [{"name": "carts"}],
        "actorRuntime": {"placement": "placement: connected", "activeActors": [{"type": "Cart"}]},
    });
    let objects = vec![
        component("carts", "state.in-memory", &["cart"]),
        component("events", "pubsub.in-memory", &[]),
        component("locked", "state.in-memory", &[]),
        component("orders", "state.in-memory", &["billing"]),
        app_pod("billing-0", "billing", "10.0.0.9"),
    ];
    let mut world = World { objects, ..World::default() };
    for (at, mut row) in served.into_iter().enumerate() {
        let (address, operator) = (format!("10.0.0.{at}"), format!("dapr-operator-{at}"));
        let labels = json!({"app": "dapr-operator", "dapr.io/implementation": "rust"});
        world.objects.push(app_pod(&format!("cart-{at}"), "cart", &address));
        world.objects.push(pod(
            &json!({"namespace": "dapr-system", "name": operator, "labels": labels}),
            "dapr-operator",
            "",
        ));
        (row["address"], row["streams"]) = (address.into(), json!(["Component"]));
        world
            .pages
            .insert(format!("{operator}:8081/sidecars.json?namespace=shop&app=cart"), json!({"sidecars": [row]}));
        world.pages.insert(format!("cart-{at}:3501/v1.0/metadata"), metadata.clone());
    }
    world
}
