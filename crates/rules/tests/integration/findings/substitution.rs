//! The placeholders that daprd replaces in a Component's settings.

use super::*;

/// The findings about placeholders for a Component with one setting, which an app with this kind of workload gets.
fn found(type_name: &str, key: &str, value: &str, kind: &str) -> String {
    let workload = with(deployment("grader", &json!({})), "kind", json!(kind));
    let mut inventory = Inventory::default();
    for json in [component(type_name, &json!({key: value})), workload] {
        inventory.add(object(json));
    }
    let findings = rules::analyze(&inventory).into_iter().filter(|it| ["DAPR1024", "DAPR1032"].contains(&it.rule.code));
    findings.flat_map(|it| [it.problem, ": ".into(), it.effect, ": ".into(), it.fix]).collect()
}

#[test]
fn a_name_that_ends_with_its_pod_is_reported_wherever_something_is_kept_under_it() {
    for (type_name, key, value, kind, expected) in [
        ("pubsub.kafka", "consumerID", "{podName}", "Deployment", "new for every pod of Deployment"),
        ("pubsub.kafka", "consumerID", "{podName}", "DaemonSet", "each pod gets every message"),
        ("pubsub.kafka", "consumerID", "a-{uuid}", "StatefulSet", "new at every start"),
        ("bindings.kafka", "consumerGroup", "{uuid}", "Deployment", "new at every start"),
        ("state.redis", "keyPrefix", "{podName}", "Deployment", "keys of its own"),
        ("lock.redis", "keyPrefix", "{uuid}", "Deployment", "keys of its own"),
        ("state.redis", "redisHost", "a.{namespace}.svc:6379", "Deployment", "a dot and the app ID"),
        ("pubsub.kafka", "clientID", "{namespace}", "Deployment", "before every topic"),
        ("pubsub.kafka", "consumerID", "{appId}", "Deployment", "write {appID}"),
        ("pubsub.kafka", "consumerID", "{appID}-{POD_NAME}", "Deployment", "write {podName}"),
    ] {
        let found = found(type_name, key, value, kind);
        assert!(found.contains(expected), "{key} {value}: {found}");
    }
}

#[test]
fn placeholders_that_do_what_they_say_are_not_reported() {
    for (key, value, kind) in [
        ("consumerID", "{podName}", "StatefulSet"),
        ("consumerID", "{namespace}", "Deployment"),
        ("consumerID", "{appID}", "Deployment"),
        ("clientID", "{podName}-{uuid}", "Deployment"),
        ("clientID", "${NAMESPACE}-{{Namespace}}", "Deployment"),
    ] {
        assert_eq!(found("pubsub.kafka", key, value, kind), "", "{key} {value}");
    }
}

#[test]
fn only_a_constant_makes_apps_share_a_consumer_group() {
    for (value, is_shared) in [("shop", true), ("{appId}", true), ("{appID}", false), ("${GROUP}", false)] {
        let subscription = json!({
            "apiVersion": "dapr.io/v2alpha1", "kind": "Subscription", "metadata": {"name": "orders"},
            "spec": {"pubsubname": "events", "topic": "orders", "routes": {"default": "/"}}, "scopes": ["a", "b"],
        });
        let mut pubsub = component("pubsub.redis", &json!({"consumerID": value}));
        pubsub["metadata"] = json!({"name": "events"});
        let mut inventory = Inventory::default();
        inventory.add(object(pubsub));
        inventory.add(object(subscription));
        assert_eq!(rules::analyze(&inventory).iter().any(|it| it.rule.code == "DAPR1023"), is_shared, "{value}");
    }
}
