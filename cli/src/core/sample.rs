//! Sample pods, resources and certificates for the unit tests of `core`.

use jiff::Timestamp;
use rules::{Inventory, Object};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::facts::pod::Pod;
use super::facts::resource::Survey;
use super::facts::seen::Seen;
use super::facts::sidecar::Sidecar;
use super::health::{Apps, Evidence};
use super::jobs::Jobs;

pub fn now() -> Timestamp {
    "2026-01-01T12:00:00Z".parse().unwrap()
}

/// A self-signed root certificate in PEM that expires `days` days after `now()`.
pub fn root(days: i64) -> String {
    root_with(&rcgen::KeyPair::generate().unwrap(), days)
}

pub fn root_with(key: &rcgen::KeyPair, days: i64) -> String {
    let mut parameters = rcgen::CertificateParams::default();
    parameters.not_after = time::OffsetDateTime::from_unix_timestamp(now().as_second() + days * 86_400).unwrap();
    parameters.self_signed(key).unwrap().pem()
}

/// A ready pod of the namespace `shop` with a sidecar.
pub fn pod(name: &str, app_id: &str) -> Value {
    let annotations = json!({"dapr.io/enabled": "true", "dapr.io/app-id": app_id, "dapr.io/app-port": "8080"});
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"namespace": "shop", "name": name, "annotations": annotations},
        "spec": {"containers": [{"name": "daprd", "image": "daprd:1.18.3"}]},
        "status": {
            "podIP": "10.0.0.1",
            "conditions": [{"type": "Ready", "status": "True"}],
            "containerStatuses": [{"name": "daprd", "ready": true, "state": {"running": {}}}],
        },
    })
}

pub fn read_pod(json: &Value) -> Pod {
    Pod::read(&typed(json)).unwrap()
}

pub fn typed<K: DeserializeOwned>(json: &Value) -> K {
    K::deserialize(json).unwrap()
}

pub fn sidecar(name: &str, app_id: &str, reported: Seen<Value>) -> Sidecar {
    let reported = reported.map(|reported| serde_json::from_value(reported).unwrap());
    Sidecar::new(&read_pod(&pod(name, app_id)), reported, &[])
}

pub fn component(name: &str, kind: &str, scopes: &[&str]) -> Value {
    let spec = json!({"type": kind, "version": "v1", "metadata": []});
    json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": {"name": name}, "spec": spec, "scopes": scopes})
}

pub fn survey(objects: impl IntoIterator<Item = Value>) -> Survey {
    let mut inventory = Inventory::default();
    for object in objects {
        inventory.add(Object::new(object, "shop").unwrap());
    }
    Survey::new(inventory, Vec::new())
}

/// Empty evidence for the health of apps: no sidecar has answered, and there are no Events, Services or jobs.
pub fn evidence() -> Evidence {
    let (answers, events, services, stopped, identity, surroundings) = Default::default();
    Evidence {
        now: now(),
        answers,
        events: Ok(events),
        services: Ok(services),
        jobs: Ok(Jobs::default()),
        stopped,
        identity,
        surroundings,
    }
}

pub fn apps(survey: &Survey) -> Apps {
    Apps::judge(survey, &evidence())
}

/// The apps `cart` and `billing` with their resources.
pub fn shop() -> Survey {
    let mut elsewhere = component("elsewhere", "state.in-memory", &[]);
    elsewhere["metadata"]["namespace"] = json!("other");
    let spec = json!({"pubsubname": "events", "topic": "paid", "routes": {"default": "/"}, "scopes": ["billing"]});
    survey([
        pod("cart-0", "cart"),
        pod("billing-0", "billing"),
        component("carts", "state.in-memory", &["cart"]),
        component("orders", "state.in-memory", &["billing"]),
        component("near", "state.in-memory", &["Carts"]),
        component("typo", "state.reddis", &["cart"]),
        component("events", "pubsub.in-memory", &[]),
        elsewhere,
        json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Configuration", "metadata": {"name": "tracing"}, "spec": {}}),
        json!({"apiVersion": "dapr.io/v2alpha1", "kind": "Subscription", "metadata": {"name": "paid"}, "spec": spec}),
    ])
}

/// A ready pod that is marked as this project's implementation, and whose Dapr container has this image tag and these
/// arguments.
pub fn pod_with(name: &str, tag: &str, arguments: &[&str]) -> Pod {
    let mut pod = pod(name, "cart");
    pod["spec"]["containers"] = json!([{"name": "daprd", "image": format!("daprd:{tag}"), "args": arguments}]);
    Pod { is_ours: true, ..read_pod(&pod) }
}

/// The list of retired roots that sentry publishes after `root` has been removed with its command `retire`.
pub fn retired(root: &super::facts::certificate::Certificate) -> super::facts::certificate::RetiredRoots {
    let config_map = json!({"metadata": {"annotations": {"dapr.io/retired-roots": format!("00,{}", root.key)}}});
    super::facts::certificate::RetiredRoots::of(&serde_json::from_value(config_map).unwrap())
}
