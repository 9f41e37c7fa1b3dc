//! Subscriptions whose topics a pub/sub refuses.

use super::*;

/// The findings of DAPR2008 for a Subscription with this topic, metadata and scopes.
fn denied_topics(pubsub: Value, [topic, metadata, scopes]: [Value; 3], more: Option<Value>) -> Vec<Finding> {
    let spec = json!({"pubsubname": "it", "topic": topic, "route": "/", "metadata": metadata});
    let mut inventory = Inventory::default();
    for json in [pubsub, with(resource("Subscription", &spec), "scopes", scopes)].into_iter().chain(more) {
        inventory.add(object(json));
    }
    rules::analyze(&inventory).into_iter().filter(|found| found.to_string().contains("DAPR2008")).collect()
}

#[test]
fn a_wildcard_beside_protected_topics_needs_a_scope() {
    let (cart, all) = (json!(["cart"]), json!([]));
    for (protected, scoped, topic, scopes, is_refused) in [
        ("pay", "", "a/#", &cart, true),
        ("pay", "", "a/+/b", &all, true),
        ("pay", "", "a.>", &all, true),
        ("pay", "", "$share/group/a", &all, true),
        ("pay", "bank=*", "*", &cart, true),
        ("pay", "bank=pay", "*", &all, true),
        ("pay", "bank=*", "*", &all, false),
        ("pay", "cart=pay, a/#", "a/#", &cart, false),
        ("pay", "{appID}=a/#", "a/#", &cart, false),
        ("pay", "", "a/$share/b", &cart, false),
        ("", "bank=pay", "a/#", &cart, false),
    ] {
        let pubsub = component("pubsub.mqtt3", &json!({"protectedTopics": protected, "subscriptionScopes": scoped}));
        let found = lines(&denied_topics(pubsub, [json!(topic), json!({}), scopes.clone()], None));
        assert_eq!(found.len(), usize::from(is_refused), "{scoped} {topic} {scopes}: {found:?}");
    }
}

#[test]
fn scopes_of_topics_in_a_secret_may_allow_everything() {
    let scopes = json!({"name": "subscriptionScopes", "secretKeyRef": {"name": "bus", "key": "scopes"}});
    let keys = json!([{"name": "protectedTopics", "value": "pay"}, scopes]);
    let pubsub = with(component("pubsub.mqtt3", &json!({})), "spec.metadata", keys);
    for topic in ["a/#", "pay"] {
        assert_eq!(lines(&denied_topics(pubsub.clone(), [json!(topic), json!({}), json!(["cart"])], None)), [""; 0]);
    }
}

#[test]
fn a_pattern_of_topics_is_refused_if_the_topics_of_the_app_are_restricted() {
    let (cart, all) = (json!(["cart"]), json!([]));
    for (key, value, pattern, scopes, is_refused) in [
        ("allowedTopics", "a", "a.*", &all, true),
        ("protectedTopics", "pay", "a.*", &cart, true),
        ("subscriptionScopes", "cart=a", "a.*", &cart, true),
        ("subscriptionScopes", "cart=a", "a.*", &all, false),
        ("subscriptionScopes", "bank=a", "a.*", &cart, false),
        ("publishingScopes", "cart=a", "a.*", &cart, false),
        ("allowedTopics", "a", "", &cart, false),
    ] {
        let subscription = [json!("a"), json!({"TopicsPattern": pattern}), scopes.clone()];
        let found = lines(&denied_topics(component("pubsub.pulsar", &json!({key: value})), subscription, None));
        assert_eq!(found.len(), usize::from(is_refused), "{key} {value} {scopes}: {found:?}");
    }
}

#[test]
fn a_refused_wildcard_is_an_error_only_if_the_running_sidecar_refuses_it() {
    let (error, warning) = (Severity::Error, Severity::Warning);
    for (tag, severity) in [
        ("1.16.21", warning),
        ("1.17.20", warning),
        ("1.17.21", error),
        ("1.18.11", warning),
        ("1.18.12-mariner", error),
        ("1.19.2", warning),
        ("1.19.3", error),
        ("1.20.0", error),
        ("edge", warning),
    ] {
        let metadata = json!({"name": "cart", "annotations": {"dapr.io/enabled": "true"}});
        let spec = json!({"containers": [{"name": "daprd", "image": format!("daprd:{tag}")}]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
        let pubsub = component("pubsub.mqtt3", &json!({"protectedTopics": "pay"}));
        let found = denied_topics(pubsub, [json!("#"), json!({}), json!(["cart"])], Some(pod));
        assert_eq!(found.iter().map(|found| found.severity).collect::<Vec<_>>(), [severity], "{tag}");
    }
}
