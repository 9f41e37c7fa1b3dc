//! How objects of each kind look to sidecars.

use std::time::Duration;

use super::*;
use crate::core::encoding::template::{Lookup, Rendered};

fn text(object: &Object) -> String {
    String::from_utf8(object.template.unresolved().to_vec()).unwrap()
}

fn resolved(object: &Object, key: &str, value: &str) -> String {
    let found = |_: &str, asked: &str| {
        assert_eq!(asked, key);
        Lookup::Value { value: value.as_bytes(), vanished: None }
    };
    match object.template.render(found) {
        Rendered::Whole(bytes, None) => String::from_utf8(bytes.to_vec()).unwrap(),
        other => panic!("not whole: {other:?}"),
    }
}

const META: &str = r#""metadata":{"name":"a","namespace":"fuse","resourceVersion":"7"}"#;
const META_OUT: &str = r#""metadata":{"name":"a","namespace":"fuse","resourceVersion":"7","creationTimestamp":null}"#;

#[test]
fn a_component_has_upstreams_order_and_always_an_auth_block() {
    let json = format!(
        r#"{{{META},"scopes":[],"spec":{{"version":"v1","type":"state.redis","metadata":[
            {{"name":"redisHost","value":"a<b"}}, {{"name":"n","value": 5.50}}]}}}}"#
    );
    let object = read(ApiKind::Component, &json).unwrap();
    assert_eq!(
        text(&object),
        format!(
            r#"{{"kind":"Component","apiVersion":"dapr.io/v1alpha1",{META_OUT},"spec":{{"type":"state.redis","version":"v1","ignoreErrors":false,"metadata":[{{"name":"redisHost","value":"a\u003cb","secretKeyRef":{{"name":"","key":""}}}},{{"name":"n","value":5.50,"secretKeyRef":{{"name":"","key":""}}}}],"initTimeout":""}},"auth":{{"secretStore":""}}}}"#
        )
    );
    assert_eq!(object.resource_version, "7");
    assert_eq!(object.key.to_string(), "fuse/a");
}

fn component_with_secret(store: &str) -> Object {
    let json = format!(
        r#"{{{META},"auth":{{"secretStore":"{store}"}},"spec":{{"type":"t","version":"v1","metadata":[
            {{"name":"p","value":"x","secretKeyRef":{{"name":"s","key":""}}}}]}}}}"#
    );
    read(ApiKind::Component, &json).unwrap()
}

#[test]
fn only_the_kubernetes_store_is_resolved_and_an_empty_key_means_the_secrets_name() {
    for store in ["", "kubernetes"] {
        let object = component_with_secret(store);
        assert_eq!(object.template.references().collect::<Vec<_>>(), [("s", "s")]);
        assert!(resolved(&object, "s", "v").contains(r#""value":"dg==","secretKeyRef":{"name":"s","#));
    }
    assert_eq!(component_with_secret("vault").template.references().count(), 0);
}

#[test]
fn metadata_that_no_sidecar_reads_is_left_out() {
    let json = r#"{"metadata":{"name":"a","namespace":"n","uid":"u","managedFields":[{"x":1}],
        "annotations":{"kubectl.kubernetes.io/last-applied-configuration":"{}"},
        "creationTimestamp":"2024-01-01T00:00:00Z","generation":2},"spec":{}}"#;
    let object = read(ApiKind::Resiliency, json).unwrap();
    assert_eq!(
        text(&object),
        r#"{"kind":"Resiliency","apiVersion":"dapr.io/v1alpha1","metadata":{"name":"a","namespace":"n","uid":"u","generation":2,"creationTimestamp":"2024-01-01T00:00:00Z"},"spec":{"policies":{},"targets":{}}}"#
    );
}

#[test]
fn fields_of_a_newer_definition_arrive_at_every_level_and_in_every_form() {
    let stored = |status: u32, later: u32| {
        let json = format!(
            r#"{{"metadata":{{"name":"a","namespace":"n","shard":1}},"status":{{"seen":{status}}},"tier":"<",
                "spec":{{"later":{later}.0,"tracing":{{"otel":{{"timeout":"1s","retry":[null]}}}}}}}}"#
        );
        read(ApiKind::Configuration, &json).unwrap()
    };
    let object = stored(1, 1);
    for sent in [text(&object).into(), object.form(SidecarVersion::V1_16).unwrap().json.clone()] {
        let sent = std::str::from_utf8(&sent).unwrap();
        assert!(sent.contains(r#""shard":1},"spec":"#) && !sent.contains("status"), "{sent}");
        assert!(sent.ends_with(r#","retry":[null]}},"later":1.0},"tier":"\u003c"}"#), "{sent}");
    }
    assert!(object.has_same_spec(&stored(2, 1)) && !object.has_same_spec(&stored(1, 2)));
}

#[test]
fn a_policy_that_cannot_be_read_is_sent_without_rules() {
    let json = format!(r#"{{{META},"scopes":["a"],"spec":{{"rules":[{{"activities":[{{"requires":"x"}}]}}]}}}}"#);
    let rest = read(ApiKind::WorkflowAccessPolicy, &json).unwrap_err().rest.unwrap();
    assert!(text(&rest).ends_with(r#""spec":{},"scopes":["a"]}"#), "{}", text(&rest));
}

#[test]
fn subscription_shorthand_arrives_in_the_normal_form() {
    let json = format!(
        r#"{{{META},"spec":{{"pubsubname":"pubsub","topic":"orders","route":"/api/orders/handle","scopes":["order-processor"]}}}}"#
    );
    let object = read(ApiKind::Subscription, &json).unwrap();
    assert_eq!(
        text(&object),
        format!(
            r#"{{"kind":"Subscription","apiVersion":"dapr.io/v2alpha1",{META_OUT},"spec":{{"pubsubname":"pubsub","topic":"orders","routes":{{"default":"/api/orders/handle"}},"bulkSubscribe":{{"enabled":false}}}},"scopes":["order-processor"]}}"#
        )
    );
    assert!(object.scopes.include(&AppId::parse("order-processor").unwrap()));
    assert!(!object.scopes.include(&AppId::parse("other").unwrap()));
}

#[test]
fn the_normal_form_of_a_subscription_wins_over_the_shorthand() {
    let json = format!(
        r#"{{{META},"scopes":["a"],"spec":{{"pubsubname":"p","topic":"t","route":"/short","scopes":["b"],
            "routes":{{"rules":[{{"match":"true","path":"/r"}}],"default":"/long"}}}}}}"#
    );
    let object = read(ApiKind::Subscription, &json).unwrap();
    let text = text(&object);
    assert!(text.contains(r#""default":"/long""#), "{text}");
    assert!(text.ends_with(r#""scopes":["a"]}"#), "{text}");
}

#[test]
fn a_v1_16_sidecar_gets_a_configuration_without_otel_headers_and_timeout() {
    let json = format!(
        r#"{{{META},"spec":{{"tracing":{{"samplingRate":"1","otel":{{"protocol":"grpc","endpointAddress":"e","isSecure":false,
            "timeout":"10s","headers":[{{"name":"h","secretKeyRef":{{"name":"s","key":"k"}}}}]}}}}}}}}"#
    );
    let object = read(ApiKind::Configuration, &json).unwrap();
    assert!(resolved(&object, "k", "<v>").contains(
        r#""headers":[{"name":"h","value":"\u003cv\u003e","secretKeyRef":{"name":"s","key":"k"}}],"timeout":"10s""#
    ));
    let old = String::from_utf8(object.form(SidecarVersion::V1_16).unwrap().json.to_vec()).unwrap();
    assert!(old.contains(r#""otel":{"protocol":"grpc","endpointAddress":"e","isSecure":false}"#), "{old}");
}

#[test]
fn a_configuration_without_otel_looks_alike_to_every_sidecar() {
    let json = format!(r#"{{{META},"spec":{{"metric":{{"enabled":true}}}}}}"#);
    assert_eq!(read(ApiKind::Configuration, &json).unwrap().forms, []);
}

#[test]
fn an_mcp_server_resolves_its_first_transport_only() {
    let json = format!(
        r#"{{{META},"spec":{{"endpoint":{{
            "sse":{{"url":"u","headers":[{{"name":"h","secretKeyRef":{{"name":"s1","key":"k"}}}}]}},
            "stdio":{{"command":"c","env":[{{"name":"e","secretKeyRef":{{"name":"s2","key":"k"}}}}]}}}}}}}}"#
    );
    let object = read(ApiKind::McpServer, &json).unwrap();
    assert_eq!(object.template.references().collect::<Vec<_>>(), [("s1", "k")]);
}

#[test]
fn a_wrong_field_names_the_object_and_the_field() {
    let json = format!(r#"{{{META},"spec":{{"type":"t","version":1}}}}"#);
    let error = read(ApiKind::Component, &json).unwrap_err();
    assert_eq!(error.to_string(), "Component fuse/a cannot be read: field spec.version is 1 where a string is allowed");
}

#[test]
fn an_unreadable_duration_leaves_the_rest_of_the_object() {
    let json = format!(r#"{{{META},"spec":{{"tracing":{{"samplingRate":"1","otel":{{"timeout":"10"}}}}}}}}"#);
    let error = read(ApiKind::Configuration, &json).unwrap_err();
    assert_eq!(error.reason, "field spec.tracing.otel.timeout is \"10\" where a duration such as \"1h30m\" is allowed");
    let rest = text(&error.rest.unwrap());
    assert!(rest.contains(r#""samplingRate":"1""#) && !rest.contains("timeout"), "{rest}");
    let json = format!(r#"{{{META},"spec":{{"type":"t","version":1}}}}"#);
    assert_eq!(read(ApiKind::Component, &json).unwrap_err().rest, None);
}

#[test]
fn only_objects_that_a_sidecar_does_not_complete_itself_are_repeatable() {
    let endpoint = |headers: &str| {
        let json =
            format!(r#"{{{META},"auth":{{"secretStore":"vault"}},"spec":{{"baseUrl":"u","headers":[{headers}]}}}}"#);
        read(ApiKind::HttpEndpoint, &json).unwrap().is_repeatable
    };
    assert!(endpoint(r#"{"name":"h","value":"v"}"#));
    assert!(!endpoint(r#"{"name":"h","envRef":"HOME"}"#));
    assert!(!endpoint(r#"{"name":"h","secretKeyRef":{"name":"s","key":"k"}}"#));
    let tls = format!(
        r#"{{{META},"spec":{{"baseUrl":"u","clientTLS":{{"rootCA":{{"secretKeyRef":{{"name":"s","key":"k"}}}}}}}}}}"#
    );
    assert!(!read(ApiKind::HttpEndpoint, &tls).unwrap().is_repeatable);
}

/// As many as an object can have. The watches of all namespaces wait for the comparison.
#[test]
fn a_hundred_thousand_scopes_are_compared_in_little_time() {
    let scopes = |first: u32| Scopes::new((first..first + 100_000).map(|number| format!("app{number:06}")).collect());
    let (old, new) = (scopes(0), scopes(50_000));
    let app = |id: &str| AppId::parse(id).unwrap();
    let begun = testkit::clock::ThreadTime::now();
    let both = old.and(&new);
    assert!(both.include(&app("app099999")) && !both.include(&app("app049999")) && !both.include(&app("app100000")));
    assert_eq!(both.and(&old), both);
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
}

#[test]
fn a_secret_in_a_field_of_a_newer_crd_is_reported_unless_the_sidecar_resolves_it() {
    let problem = |store: &str| {
        let spec = r#"{"type":"state.redis","tls":{"key":{"secretKeyRef":{"name":"s"}}}}"#;
        let json = format!(r#"{{{META},"auth":{{"secretStore":"{store}"}},"spec":{spec}}}"#);
        read(ApiKind::Component, &json).unwrap().unresolved_field
    };
    assert_eq!(problem("kubernetes"), Some("spec.tls".into()));
    assert_eq!(problem("vault"), None);
}
