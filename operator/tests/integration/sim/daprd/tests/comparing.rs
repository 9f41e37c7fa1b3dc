//! Which objects are equal for a sidecar, and what it does when it receives an equal one.

use super::*;

#[test]
fn an_equal_object_is_ignored_whatever_its_labels_kind_and_version() {
    for kind in ApiKind::ALL {
        let object = json!({"kind": "K", "metadata": {"name": "x", "namespace": "shop", "generation": 1}, "spec": {"type": "state.x"}});
        let again = json!({"metadata": {"name": "x", "namespace": "shop", "labels": {"a": "b"}, "uid": "u", "generation": 2}, "spec": {"type": "state.x", "future": [1]}});
        let operator = Operator { configuration: Some(object.to_string()), ..Operator::of(kind, &[object]) };
        let (mut daprd, _) = started(Release::V1_18, operator);
        daprd.event(kind, Change::Updated, &again.to_string());
        daprd.event(kind, Change::Created, &again.to_string());
        assert_eq!(daprd.harms(), [], "{kind:?}");
    }
}

#[test]
fn the_namespace_counts_for_configurations_resiliencies_and_policies_only() {
    for kind in ApiKind::ALL {
        let read = |json: &Value| Object::read(kind, &json.to_string()).unwrap();
        let here = read(&json!({"metadata": {"name": "x", "namespace": "shop"}}));
        let nowhere = read(&json!({"metadata": {"name": "x"}}));
        let counts = matches!(kind, ApiKind::Configuration | ApiKind::Resiliency | ApiKind::WorkflowAccessPolicy);
        assert_eq!(here.is_same(&nowhere, kind), !counts, "{kind:?}");
    }
}

#[test]
fn a_missing_list_differs_from_an_empty_one_and_equals_null() {
    let read = |kind, scopes: &Value| {
        Object::read(kind, &json!({"metadata": {"name": "x"}, "scopes": scopes}).to_string()).unwrap()
    };
    let missing = Object::read(ApiKind::Component, r#"{"metadata":{"name":"x"}}"#).unwrap();
    assert!(missing.is_same(&read(ApiKind::Component, &Value::Null), ApiKind::Component));
    assert!(!missing.is_same(&read(ApiKind::Component, &json!([])), ApiKind::Component));
}

#[test]
fn dynamic_values_are_compared_by_their_bytes_and_durations_by_their_length() {
    let value = |raw: &str| {
        let json = format!(r#"{{"metadata":{{"name":"x"}},"spec":{{"metadata":[{{"name":"a","value":{raw}}}]}}}}"#);
        Object::read(ApiKind::Component, &json).unwrap()
    };
    assert!(value(r#""\u003c""#).is_same(&value(r#""\u003c""#), ApiKind::Component));
    assert!(!value(r#""\u003c""#).is_same(&value(r#""<""#), ApiKind::Component));
    assert!(!value("1.50").is_same(&value("1.5"), ApiKind::Component));
    assert!(!value(r#"{"a":1}"#).is_same(&value(r#"{"a": 1}"#), ApiKind::Component));
    let timeout = |text: &str| {
        let json = format!(r#"{{"spec":{{"tracing":{{"otel":{{"timeout":"{text}"}}}}}}}}"#);
        Object::read(ApiKind::Configuration, &json)
    };
    assert_eq!(timeout("72h"), timeout("72h0m0s"));
    assert!(timeout("10").unwrap_err().contains("timeout"));
}

#[test]
fn any_replay_of_an_http_endpoint_that_daprd_resolved_reloads() {
    let variable = json!([{"name": "X-Region", "envRef": "REGION"}]);
    let forbidden = json!([{"name": "X-Token", "envRef": "DAPR_API_TOKEN"}]);
    for headers in [secret(&"cHc=".into()), variable, forbidden] {
        assert_eq!(
            replay(Release::V1_18, ApiKind::HttpEndpoint, &endpoint(&headers)),
            reload(ApiKind::HttpEndpoint, Because::Differs)
        );
    }
    let tls = json!({"rootCA": {"value": "cHc=", "secretKeyRef": {"name": "ca", "key": "ca.crt"}}});
    let tls = with_spec(&json!({"baseUrl": "https://x", "clientTLS": tls}));
    assert_eq!(replay(Release::V1_18, ApiKind::HttpEndpoint, &tls), reload(ApiKind::HttpEndpoint, Because::Differs));
}

#[test]
fn a_replay_of_an_http_endpoint_that_daprd_could_not_or_need_not_resolve_is_ignored() {
    let plain = json!([{"name": "a", "value": "b"}]);
    let valued = json!([{"name": "a", "value": "b", "envRef": "HOME"}]);
    for headers in [plain, valued, secret(&Value::Null), secret(&"no base64".into())] {
        assert_eq!(replay(Release::V1_18, ApiKind::HttpEndpoint, &endpoint(&headers)), []);
    }
    let tls = json!({"rootCA": {"value": "-----BEGIN"}, "renegotiation": "Never"});
    assert_eq!(replay(Release::V1_18, ApiKind::HttpEndpoint, &with_spec(&json!({"clientTLS": tls}))), []);
}

#[test]
fn an_http_endpoint_of_another_secret_store_reloads_on_replay_once_that_store_is_loaded() {
    let mut object = endpoint(&secret(&Value::Null));
    object["auth"] = json!({"secretStore": "vault"});
    assert_eq!(replay(Release::V1_18, ApiKind::HttpEndpoint, &object), []);
    let vault = json!({"metadata": {"name": "vault"}, "spec": {"type": "secretstores.hashicorp.vault"}});
    let operator =
        Operator::of(ApiKind::Component, &[vault]).with(ApiKind::HttpEndpoint, std::slice::from_ref(&object));
    let (mut daprd, _) = started(Release::V1_18, operator);
    daprd.event(ApiKind::HttpEndpoint, Change::Created, &object.to_string());
    assert_eq!(daprd.harms(), reload(ApiKind::HttpEndpoint, Because::Differs));
}

#[test]
fn a_rotated_header_of_a_configuration_reloads_and_the_same_header_does_not() {
    let configuration =
        |value: &str| with_spec(&json!({"tracing": {"otel": {"headers": secret(&value.into())}}})).to_string();
    let operator = Operator { configuration: Some(configuration("old")), ..Operator::default() };
    let (mut daprd, _) = started(Release::V1_18, operator);
    daprd.event(ApiKind::Configuration, Change::Created, &configuration("old"));
    assert_eq!(daprd.harms(), []);
    daprd.event(ApiKind::Configuration, Change::Updated, &configuration("new"));
    assert_eq!(daprd.harms(), reload(ApiKind::Configuration, Because::Differs));
}

#[test]
fn a_replayed_subscription_is_reopened_up_to_1_17_and_a_poll_never_does_that() {
    for release in Release::ALL {
        let object = with_spec(&json!({"topic": "a", "routes": {"default": "/a"}}));
        let reopened = Harm::Subscription { name: "x".into(), because: Because::Same };
        let expected = if release <= Release::V1_17 { vec![reopened] } else { vec![] };
        assert_eq!(replay(release, ApiKind::Subscription, &object), expected);
        let (mut daprd, operator) = started(release, Operator::of(ApiKind::Subscription, &[object]));
        daprd.poll_due();
        settle(&mut daprd, &operator);
        assert_eq!(daprd.harms(), []);
    }
}

#[test]
fn an_mcp_server_with_a_secret_is_reloaded_by_every_event_and_poll_before_1_18_2() {
    let reloaded = Harm::McpServer { name: "x".into(), because: Because::Same };
    for (release, harms) in [(Release::V1_18_0, vec![reloaded.clone(), reloaded]), (Release::V1_18, vec![])] {
        let (mut daprd, operator) = started(release, Operator::of(ApiKind::McpServer, &[mcp_server("cHc=")]));
        daprd.event(ApiKind::McpServer, Change::Updated, &mcp_server("cHc=").to_string());
        daprd.poll_due();
        settle(&mut daprd, &operator);
        assert_eq!(daprd.harms(), harms);
        daprd.event(ApiKind::McpServer, Change::Updated, &mcp_server("bmV3").to_string());
        assert_eq!(daprd.harms().last(), Some(&Harm::McpServer { name: "x".into(), because: Because::Differs }));
    }
}

#[test]
fn since_1_19_a_lower_generation_is_ignored_and_a_missing_one_is_not() {
    let subscription = with_spec(&json!({"pubsubname": "p", "topic": "t"}));
    let objects = [component(&json!([])), mcp_server("dg=="), subscription];
    for (kind, mut object) in [ApiKind::Component, ApiKind::McpServer, ApiKind::Subscription].into_iter().zip(objects) {
        object["metadata"]["generation"] = json!(3);
        for (release, generation, harms) in
            [(Release::V1_18, 2, 1), (Release::V1_19, 2, 0), (Release::V1_19, 3, 1), (Release::V1_19, 0, 1)]
        {
            let (mut daprd, _) = started(release, Operator::of(kind, std::slice::from_ref(&object)));
            let mut changed = object.clone();
            (changed["metadata"]["generation"], changed["scopes"]) = (json!(generation), json!(["cart"]));
            daprd.event(kind, Change::Updated, &changed.to_string());
            assert_eq!(daprd.harms().len(), harms, "{kind:?} {release:?} {generation}");
        }
    }
}

#[test]
fn since_1_19_an_endpoint_is_resolved_before_it_is_compared() {
    assert_eq!(replay(Release::V1_19, ApiKind::HttpEndpoint, &endpoint(&secret(&"dg==".into()))), []);
}
