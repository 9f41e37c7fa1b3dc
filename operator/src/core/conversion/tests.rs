//! Tests of the fields that a conversion keeps, and of its refusals.

use proptest::prelude::*;
use serde_json::{Map, Value};

use super::*;
use crate::core::api_kind::ApiKind;
use crate::core::encoding::object;

fn convert_all(desired: &str, objects: &[Value]) -> (Value, Answer) {
    let review = json!({
        "kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1",
        "request": { "uid": "u1", "desiredAPIVersion": desired, "objects": objects },
    });
    let answer = answer(&review.to_string()).unwrap();
    (serde_json::from_str(&answer.review).unwrap(), answer)
}

fn converted(desired: &str, object: &Value) -> (Value, Vec<PartialConversion>) {
    let (review, answer) = convert_all(desired, std::slice::from_ref(object));
    assert_eq!(review["response"]["result"]["status"], "Success", "{review}");
    (review["response"]["convertedObjects"][0].clone(), answer.partial)
}

fn one(desired: &str, object: &Value) -> Value {
    let (object, partial) = converted(desired, object);
    assert_eq!(partial, []);
    object
}

fn object(version: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": version, "kind": "Subscription",
        "metadata": { "name": "s", "namespace": "n", "uid": "7", "managedFields": [{ "fieldsV1": {} }] },
        "spec": spec,
    })
}

fn with_rules() -> Value {
    object(
        V2,
        &json!({ "pubsubname": "p", "topic": "t",
            "routes": { "rules": [{ "match": "event.type == \"a\"", "path": "/r" }], "default": "/d" } }),
    )
}

#[test]
fn a_default_route_is_the_route_and_nothing_else_changes() {
    let v2 = object(V2, &json!({ "pubsubname": "p", "topic": "t", "routes": { "default": "/d" } }));
    let v1 = one(V1, &v2);
    assert_eq!(v1, object(V1, &json!({ "pubsubname": "p", "topic": "t", "route": "/d" })));
    assert_eq!(one(V2, &v1), v2);
}

#[test]
fn rules_travel_in_the_annotation_and_it_is_never_stored() {
    let v1 = one(V1, &with_rules());
    assert_eq!(v1["spec"], json!({ "pubsubname": "p", "topic": "t", "route": "/d" }));
    let form = v1["metadata"]["annotations"][FORM].as_str().unwrap();
    assert_eq!(serde_json::from_str::<Value>(form).unwrap()["spec"]["routes"], with_rules()["spec"]["routes"]);
    assert_eq!(one(V2, &v1), with_rules());
}

#[test]
fn a_route_changed_in_v1alpha1_changes_the_default_and_keeps_the_rules() {
    let mut v1 = one(V1, &with_rules());
    v1["spec"]["route"] = json!("/new");
    let mut expected = with_rules();
    expected["spec"]["routes"]["default"] = json!("/new");
    assert_eq!(one(V2, &v1), expected);
}

#[test]
fn a_short_form_stays_one_when_it_is_changed_in_v1alpha1() {
    let v2 = object(V2, &json!({ "pubsubname": "p", "topic": "t", "route": "/d", "scopes": ["b"] }));
    let mut v1 = one(V1, &v2);
    assert_eq!((&v1["spec"]["route"], &v1["scopes"]), (&json!("/d"), &json!(["b"])));
    assert_eq!(one(V2, &v1), v2);
    v1["spec"]["route"] = json!("/e");
    v1["scopes"] = json!(["c"]);
    let changed = object(V2, &json!({ "pubsubname": "p", "topic": "t", "route": "/e", "scopes": ["c"] }));
    assert_eq!(one(V2, &v1), changed);
}

#[test]
fn a_stale_annotation_in_storage_is_replaced_and_brings_no_old_rules_back() {
    let mut v2 = object(V2, &json!({ "pubsubname": "p", "topic": "t", "routes": { "default": "/d" } }));
    v2["metadata"]["annotations"] = json!({ FORM: one(V1, &with_rules())["metadata"]["annotations"][FORM] });
    let v1 = one(V1, &v2);
    assert_eq!(v1["metadata"].get("annotations"), None);
    assert_eq!(one(V2, &v1)["spec"]["routes"], json!({ "default": "/d" }));
}

#[test]
fn an_annotation_that_is_no_form_is_dropped_and_reported() {
    for text in ["", "{}", "[]", r#"{"spec":{"routes":[]}}"#, r#"{"spec":{"routes":{"rules":[{"match":1}]}}}"#] {
        let mut v1 = object(V1, &json!({ "pubsubname": "p", "topic": "t", "route": "/d" }));
        v1["metadata"]["annotations"] = json!({ FORM: text, "other": "stays" });
        let (v2, partial) = converted(V2, &v1);
        assert_eq!(v2["spec"]["routes"], json!({ "default": "/d" }), "{text}");
        assert_eq!(v2["metadata"]["annotations"], json!({ "other": "stays" }));
        let problem = Problem::Malformed;
        assert_eq!(partial, [PartialConversion { namespace: "n".to_owned(), name: "s".to_owned(), problem }], "{text}");
    }
}

#[test]
fn rules_too_large_for_an_annotation_are_readable_and_their_loss_is_refused() {
    let mut v2 = with_rules();
    v2["metadata"]["annotations"] = json!({ "big": "x".repeat(ANNOTATIONS_LIMIT - 100) });
    let (v1, partial) = converted(V1, &v2);
    assert_eq!(v1["metadata"]["annotations"][FORM], NOT_CARRIED);
    assert_eq!(partial[0].problem, Problem::NotCarried);
    let (review, _) = convert_all(V2, &[v1]);
    let message = review["response"]["result"]["message"].as_str().unwrap();
    assert!(message.contains("n/s") && message.contains("v2alpha1"), "{message}");
}

#[test]
fn one_odd_object_does_not_fail_the_others() {
    let odd = [
        object(V2, &json!({ "pubsubname": 1, "routes": "none", "topic": null })),
        object(V2, &json!("nothing")),
        json!({ "apiVersion": V2, "kind": "Subscription", "metadata": { "name": "s" } }),
    ];
    let (review, answer) = convert_all(V1, &[&odd[..], &[with_rules()]].concat());
    let objects = &review["response"]["convertedObjects"];
    assert_eq!(objects.as_array().unwrap().len(), 4, "{review}");
    assert_eq!(objects[0]["spec"], json!({ "pubsubname": 1, "route": "", "topic": null }));
    assert_eq!(objects[1]["spec"], "nothing");
    let problems: Vec<_> = answer.partial.iter().map(|partial| partial.problem).collect();
    assert_eq!(problems, [Problem::NotCarried, Problem::NoSpec, Problem::NoSpec]);
}

#[test]
fn the_same_version_an_unknown_version_and_another_kind_are_refused() {
    let object = with_rules();
    let mut component = object.clone();
    component["kind"] = json!("Component");
    for (desired, object, word) in [
        (V2, &object, "same type Subscription dapr.io/v2alpha1"),
        ("dapr.io/v3", &object, "dapr.io/v3 is unknown"),
        (V1, &component, "Component"),
        (V1, &json!(7), "unknown"),
    ] {
        let (review, _) = convert_all(desired, &[one(V1, &with_rules()), object.clone()][1..]);
        let response = &review["response"];
        assert_eq!((&response["uid"], &response["convertedObjects"]), (&json!("u1"), &Value::Null));
        assert_eq!(response["result"]["status"], "Failure");
        assert!(response["result"]["message"].as_str().unwrap().contains(word), "{response}");
    }
}

#[test]
fn a_text_that_is_no_review_is_refused() {
    for body in ["", "{}", r#"{"kind":"ConversionReview"}"#, "[1]"] {
        assert_eq!(answer(body), Err(NoReview), "{body}");
    }
}

/// Generates the fields in which the versions differ, as the schema of v2alpha1 allows them.
fn routing() -> impl Strategy<Value = Value> {
    let route = "(/[a-c]|/é\"<)";
    let rules = prop::collection::vec((".{0,12}", ".{0,6}"), 0..4).prop_map(|rules| {
        let rules = rules.into_iter().map(|(condition, path)| json!({ "match": condition, "path": path }));
        Value::Array(rules.collect())
    });
    let routes = (prop::option::of(rules), prop::option::of(prop_oneof![Just(String::new()), route]));
    (prop::option::of(routes), prop::option::of(route)).prop_map(|(routes, short)| {
        let mut spec = Map::new();
        if let Some((rules, default)) = routes {
            // The schema refuses a short form that differs.
            let default = if short.is_some() { short.clone().or(default) } else { default };
            let members = [("rules", rules), ("default", default.map(Value::from))];
            let members = members.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
            spec.insert("routes".to_owned(), Value::Object(members.collect()));
        }
        spec.extend(short.map(|route| ("route".to_owned(), json!(route))));
        Value::Object(spec)
    })
}

#[derive(Debug, Clone)]
enum ScopesForm {
    None,
    Normal(Vec<String>),
    Short(Vec<String>),
    Both(Vec<String>),
}

fn scopes() -> impl Strategy<Value = ScopesForm> {
    let apps = prop::collection::vec("[a-z]{1,3}", 0..3);
    let some = prop::collection::vec("[a-z]{1,3}", 1..3);
    prop_oneof![
        Just(ScopesForm::None),
        apps.clone().prop_map(ScopesForm::Normal),
        apps.prop_map(ScopesForm::Short),
        some.prop_map(ScopesForm::Both),
    ]
}

fn rest() -> impl Strategy<Value = Value> {
    let map = prop::collection::btree_map("[a-z]{1,3}", ".{0,5}", 0..3);
    (".{0,5}", ".{0,5}", prop::option::of(map), prop::option::of((any::<bool>(), 0i32..9)), prop::option::of("[a-z]*"))
        .prop_map(|(pubsub, topic, metadata, bulk, dead)| {
            let mut spec = json!({ "pubsubname": pubsub, "topic": topic });
            if let Some(metadata) = metadata {
                spec["metadata"] = json!(metadata);
            }
            if let Some((enabled, count)) = bulk {
                spec["bulkSubscribe"] = json!({ "enabled": enabled, "maxMessagesCount": count });
            }
            if let Some(dead) = dead {
                spec["deadLetterTopic"] = json!(dead);
            }
            spec
        })
}

fn metadata() -> impl Strategy<Value = Value> {
    let texts = || prop::option::of(prop::collection::btree_map("[a-z./]{1,9}", ".{0,9}", 1..3));
    (texts(), texts()).prop_map(|(labels, annotations)| {
        let mut metadata = json!({ "name": "s", "namespace": "n", "uid": "7", "generation": 3 });
        for (key, texts) in [("labels", labels), ("annotations", annotations)] {
            if let Some(texts) = texts {
                metadata[key] = json!(texts);
            }
        }
        metadata
    })
}

fn subscription_v2() -> impl Strategy<Value = Value> {
    (metadata(), rest(), routing(), scopes()).prop_map(|(metadata, mut spec, routing, scopes)| {
        spec.as_object_mut().unwrap().extend(routing.as_object().unwrap().clone());
        if let ScopesForm::Short(apps) | ScopesForm::Both(apps) = &scopes {
            spec["scopes"] = json!(apps);
        }
        let mut object = json!({ "apiVersion": V2, "kind": "Subscription", "metadata": metadata, "spec": spec });
        if let ScopesForm::Normal(apps) | ScopesForm::Both(apps) = scopes {
            object["scopes"] = json!(apps);
        }
        object
    })
}

fn subscription_v1() -> impl Strategy<Value = Value> {
    let scopes = prop::option::of(prop::collection::vec("[a-z]{1,3}", 0..3));
    (metadata(), rest(), prop::option::of(".{0,6}"), scopes).prop_map(|(metadata, mut spec, route, scopes)| {
        if let Some(route) = route {
            spec["route"] = json!(route);
        }
        let mut object = json!({ "apiVersion": V1, "kind": "Subscription", "metadata": metadata, "spec": spec });
        if let Some(scopes) = scopes {
            object["scopes"] = json!(scopes);
        }
        object
    })
}

/// Any JSON, with the words that matter here among its keys.
fn anything() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        ".{0,8}".prop_map(Value::from),
        Just(json!(NOT_CARRIED)),
        Just(json!(r#"{"spec":{"routes":{"rules":[{"match":"m","path":"/p"}]}}}"#)),
    ];
    let key = prop::sample::select(vec![
        "routes",
        "route",
        "default",
        "rules",
        "match",
        "path",
        "scopes",
        "spec",
        "annotations",
        FORM,
        "x",
    ]);
    leaf.prop_recursive(4, 24, 4, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::Array),
            prop::collection::btree_map(key.clone(), inner, 0..5).prop_map(|members| json!(members)),
        ]
    })
}

/// Checks what the API server requires of every reply.
fn assert_valid(desired: &str, sent: &[Value], review: &Value) {
    let response = &review["response"];
    assert_eq!(response["uid"], "u1");
    if response["result"]["status"] == "Failure" {
        assert!(!response["result"]["message"].as_str().unwrap().is_empty());
        return;
    }
    let objects = response["convertedObjects"].as_array().unwrap();
    assert_eq!(objects.len(), sent.len());
    for (object, sent) in objects.iter().zip(sent) {
        assert_eq!((&object["kind"], &object["apiVersion"]), (&json!("Subscription"), &json!(desired)));
        assert_eq!(metadata_without_form(object), metadata_without_form(sent));
    }
}

fn metadata_without_form(object: &Value) -> Value {
    let mut metadata = object["metadata"].clone();
    if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
        annotations.remove(FORM);
        if annotations.is_empty() {
            metadata.as_object_mut().unwrap().remove("annotations");
        }
    }
    metadata
}

proptest! {
    #[test]
    fn v2alpha1_survives_v1alpha1_unchanged(v2 in subscription_v2()) {
        let v1 = one(V1, &v2);
        let stored = one(V2, &v1);
        prop_assert_eq!(stored, v2);
    }

    #[test]
    fn v1alpha1_survives_v2alpha1_unchanged(v1 in subscription_v1()) {
        let v2 = one(V2, &v1);
        prop_assert_eq!(one(V1, &v2), v1);
    }

    #[test]
    fn an_edit_in_v1alpha1_is_kept_with_the_rules(
        v2 in subscription_v2(), route in "/?[x-z]{0,2}", apps in prop::option::of(prop::collection::vec("[x-z]", 0..3)),
    ) {
        let mut v1 = one(V1, &v2);
        v1["spec"]["route"] = json!(route);
        v1["spec"]["topic"] = json!("new");
        match apps {
            Some(apps) => v1["scopes"] = json!(apps),
            None => { v1.as_object_mut().unwrap().remove("scopes"); }
        }
        let stored = one(V2, &v1);
        prop_assert_eq!(stored["spec"]["routes"].get("rules"), v2["spec"]["routes"].get("rules"));
        let (spec, default) = (&stored["spec"], stored["spec"]["routes"].get("default"));
        prop_assert!(spec.get("route").is_none() || default.is_none() || spec.get("route") == default, "{}", stored);
        prop_assert!(
            spec.get("scopes").is_none() || stored.get("scopes").is_none() || spec.get("scopes") == stored.get("scopes"),
            "{}", stored
        );
        let again = one(V1, &stored);
        prop_assert_eq!(&again["spec"], &v1["spec"]);
        let scopes = |object: &Value| object.get("scopes").filter(|scopes| **scopes != json!([])).cloned();
        prop_assert_eq!(scopes(&again), scopes(&v1));
    }

    #[test]
    fn sidecars_and_v1alpha1_see_the_same_route_and_scopes(v2 in subscription_v2()) {
        let v1 = one(V1, &v2);
        let served = object::read(ApiKind::Subscription, &v2.to_string()).unwrap();
        let served: Value = serde_json::from_slice(&served.template.unresolved()).unwrap();
        let text = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or_default().to_owned();
        prop_assert_eq!(text(v1["spec"].get("route")), text(served["spec"]["routes"].get("default")));
        let scopes = |object: &Value| object.get("scopes").cloned().unwrap_or(json!([]));
        prop_assert_eq!(scopes(&v1), scopes(&served));
    }

    #[test]
    fn any_objects_get_a_valid_reply(
        parts in prop::collection::vec((anything(), anything(), prop::option::of(anything()), any::<bool>()), 1..4),
    ) {
        for desired in [V1, V2] {
            let other = if desired == V1 { V2 } else { V1 };
            let objects: Vec<Value> = parts.iter().map(|(spec, scopes, form, has_spec)| {
                let mut object = json!({
                    "apiVersion": other, "kind": "Subscription", "scopes": scopes, "spec": spec,
                    "metadata": { "name": "s", "namespace": "n", "uid": "7", "annotations": { "k": "v" } },
                });
                if let Some(form) = form {
                    object["metadata"]["annotations"][FORM] = json!(form.to_string());
                }
                if !has_spec {
                    object.as_object_mut().unwrap().remove("spec");
                }
                object
            }).collect();
            let (review, answer) = convert_all(desired, &objects);
            prop_assert_eq!(answer.refusal, None);
            assert_valid(desired, &objects, &review);
            for (object, sent) in review["response"]["convertedObjects"].as_array().unwrap().iter().zip(&objects) {
                prop_assert_eq!(metadata_without_form(object), metadata_without_form(sent));
            }
        }
    }

    #[test]
    fn any_json_gets_a_valid_reply(objects in prop::collection::vec(anything(), 0..4), desired in prop_oneof![Just(V1), Just(V2), Just("")]) {
        let (review, _) = convert_all(desired, &objects);
        assert_valid(desired, &objects, &review);
    }

    #[test]
    fn any_text_is_answered_or_no_review(text in ".*", cut in 0usize..400) {
        let _ = answer(&text);
        let review = json!({ "kind": "ConversionReview", "request": { "uid": "u", "desiredAPIVersion": V1, "objects": [with_rules()] } });
        let review = review.to_string();
        let _ = answer(review.get(..cut.min(review.len())).unwrap_or_default());
    }
}
