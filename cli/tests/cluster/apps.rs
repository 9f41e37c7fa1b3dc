//! `apps`, `check` and `describe app` give the same verdict.

use serde_json::json;

use crate::api_server::{ApiServer, World};
use crate::{assert_has, run, shop};

/// The sidecar of `billing` exits because of a Component, and `archive` is scaled to zero.
pub fn broken() -> World {
    let mut world = shop::world();
    let pod = world.objects.iter_mut().find(|object| object["metadata"]["name"] == "billing-0").unwrap();
    let template = json!({"metadata": {"annotations": {"dapr.io/enabled": "true", "dapr.io/app-id": "archive"}}, "spec": pod["spec"]});
    pod["status"] = json!({"containerStatuses": [{"name": "daprd", "state": {"terminated": {"exitCode": 1}}}]});
    let metadata = |namespace, name| json!({"namespace": namespace, "name": name});
    world.objects.extend([
        json!({"kind": "Deployment", "metadata": metadata("shop", "archive"), "spec": {"replicas": 0, "template": template}}),
        json!({"kind": "Deployment", "metadata": metadata("dapr-system", "dapr-operator"), "spec": {"replicas": 2}}),
    ]);
    let error = "initialization error occurred for orders (state.redis/v1): cannot parse redis://:hunter2@cache";
    let log = format!(
        "time=\"t\" level=error msg=\"Failed to init component orders (state.redis/v1): {error}\"\n\
         time=\"t\" level=fatal msg=\"Fatal error from runtime: process component orders error: {error}\"\n"
    );
    world.logs.insert("billing-0".into(), log);
    world
}

#[test]
fn every_command_names_the_same_cause_and_none_shows_the_password() {
    let server = ApiServer::start(broken());
    let cause = "the Component orders fails to start: cannot parse redis://:***@cache";
    for (command, parts) in [
        ("apps", &["shop billing down 0 of 1 ComponentFailed\n", "shop archive idle 0 of 0 -\n", cause][..]),
        (
            "check",
            &["warn app/shop/billing down: daprd exits because", "warn apps 1 down, 1 degraded, 1 idle\n", cause],
        ),
        ("describe app billing", &["Health:\n down, 0 of 1 pod ready\n", "fix: correct the Component\n", cause]),
        ("describe app archive", &["idle, 0 of 0 pods ready (Deployment/archive)"]),
        ("describe app billing --output json", &["\"reason\": \"ComponentFailed\""]),
        ("sidecars", &["redis://:***@cache"]),
    ] {
        let (_, text) = run(&mut server.dapr(&format!("{command} --timeout 10m")));
        assert_has(&text, parts);
        assert!(!text.contains("hunter2"), "{command}: {text}");
    }
}

#[test]
fn without_the_right_to_list_resources_nothing_is_called_absent_and_the_value_is_named() {
    let server = ApiServer::start(World { forbidden: vec!["/apis/dapr.io/", "portforward"], ..shop::world() });
    let (code, text) = run(&mut server.dapr("describe app cart --timeout 10m"));
    assert_eq!(code, 0, "{text}");
    assert_has(&text, &["you may not list components in API group dapr.io", "dapr_rbac.aggregateToEdit=true"]);
    assert_has(&text, &["Health:\n not known", "Findings:\n Not known."]);
    for heading in ["Gets", "Does not get", "Subscribes to", "Actor types"] {
        assert_has(&text, &[&format!("{heading}:\n Not known.")]);
    }
}

#[test]
fn beside_a_hundred_thousand_other_pods_the_one_without_its_sidecar_is_found() {
    let mut world = World { other_pods: 100_000, ..broken() };
    let metadata = json!({"namespace": "shop", "name": "missed", "annotations": {"dapr.io/enabled": "true"}});
    world.objects.push(json!({"kind": "Pod", "metadata": metadata, "spec": {"containers": [{"name": "app"}]}}));
    let server = ApiServer::start(world);
    let (_, text) = run(&mut server.dapr("check"));
    assert_has(&text, &["shop/missed", "warn app/shop/billing down: daprd exits because"]);
    let (_, text) = run(&mut server.dapr("check --timeout 2s"));
    assert!(!text.contains("shop/missed"), "a timeout that the user has set does not move: {text}");
}
