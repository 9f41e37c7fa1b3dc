//! Every object that the API server accepts can be read, and arrives whole.

use std::collections::BTreeSet;

use crds::go::{Field, GoType};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta, OwnerReference, Time};
use literals::duration::GoDuration;
use operator::core::api_kind::{ApiKind, Served as _};
use operator::core::distribution::sidecar_version::SidecarVersion;
use operator::core::encoding::object;
use proptest::prelude::*;
use proptest::{collection, option, sample};
use serde_json::{Map, Value, json};

/// Properties of a CRD that are not sent to sidecars, with the reasons.
const OMISSIONS: [(&str, &str); 2] = [
    ("Subscription.spec.route", "arrives as routes.default, the normal form"),
    ("Subscription.spec.scopes", "arrives as the scopes beside spec, the normal form"),
];

/// Properties that must be durations, although the CRD allows any text.
const DURATIONS: [&str; 9] = [
    "Configuration.spec.metric.workflow.latencyDistributionUnits",
    "Configuration.spec.metrics.workflow.latencyDistributionUnits",
    "Configuration.spec.tracing.otel.timeout",
    "Configuration.spec.workflow.stateRetentionPolicy.anyTerminal",
    "Configuration.spec.workflow.stateRetentionPolicy.completed",
    "Configuration.spec.workflow.stateRetentionPolicy.failed",
    "Configuration.spec.workflow.stateRetentionPolicy.terminated",
    "MCPServer.spec.endpoint.sse.timeout",
    "MCPServer.spec.endpoint.streamableHTTP.timeout",
];

/// The schema of a kind in the chart's CRD.
fn schema_of(kind: ApiKind) -> Value {
    let definitions = crds::definitions();
    let definition = definitions.iter().find(|definition| definition.object["spec"]["names"]["kind"] == kind.name());
    let versions = definition.expect("every kind has a definition").object["spec"]["versions"].as_array().unwrap();
    let version = versions.iter().find(|candidate| candidate["name"] == kind.version());
    let mut schema = version.expect("the version is declared")["schema"]["openAPIV3Schema"].clone();
    // Sidecars do not get it.
    schema["properties"].as_object_mut().unwrap().remove("status");
    schema
}

fn schema_type(schema: &Value) -> &str {
    match schema["type"].as_str() {
        _ if schema["x-kubernetes-preserve-unknown-fields"] == true => "any value",
        Some("object") if schema.get("additionalProperties").is_some() => "map",
        other => other.expect("a schema has a type"),
    }
}

#[test]
fn every_definition_is_a_kind_that_sidecars_get() {
    let definitions = crds::definitions();
    let defined: BTreeSet<_> = definitions.iter().map(|found| found.object["spec"]["names"]["kind"].as_str()).collect();
    assert_eq!(defined, BTreeSet::from(ApiKind::ALL.map(|kind| Some(kind.name()))));
}

/// Names every field, so that this does not compile if Kubernetes adds one.
fn full_metadata() -> ObjectMeta {
    let text = || Some("x".to_owned());
    let time = || Some(Time(k8s_openapi::jiff::Timestamp::UNIX_EPOCH));
    ObjectMeta {
        annotations: Some([("a".to_owned(), "x".to_owned())].into()),
        creation_timestamp: time(),
        deletion_grace_period_seconds: Some(1),
        deletion_timestamp: time(),
        finalizers: Some(vec!["x".to_owned()]),
        generate_name: text(),
        generation: Some(1),
        labels: Some([("a".to_owned(), "x".to_owned())].into()),
        managed_fields: Some(vec![ManagedFieldsEntry::default()]),
        name: text(),
        namespace: text(),
        owner_references: Some(vec![OwnerReference {
            api_version: "x".to_owned(),
            block_owner_deletion: Some(true),
            controller: Some(true),
            kind: "x".to_owned(),
            name: "x".to_owned(),
            uid: "x".to_owned(),
        }]),
        resource_version: text(),
        self_link: text(),
        uid: text(),
    }
}

#[test]
fn metadata_arrives_without_its_managed_fields_and_otherwise_whole() {
    let mut metadata = serde_json::to_value(full_metadata()).unwrap();
    let sent = encoded(ApiKind::Resiliency, &json!({ "metadata": metadata })).unwrap();
    metadata.as_object_mut().unwrap().remove("managedFields").expect("it was there");
    assert_eq!(sent["metadata"], metadata);
}

/// The object as sidecars get it.
fn encoded(kind: ApiKind, object: &Value) -> Result<Value, String> {
    let object = object::read(kind, &object.to_string()).map_err(|error| error.to_string())?;
    Ok(serde_json::from_slice(&object.template.unresolved()).unwrap())
}

/// Generates values that a schema allows, and `null` for optional ones. Ignores rules between fields, so the API server
/// would refuse some values.
fn values(path: &str, schema: &Value) -> BoxedStrategy<Value> {
    match schema_type(schema) {
        "string" if DURATIONS.contains(&path) => {
            any::<i64>().prop_map(|nanos| json!(GoDuration::from_millis(nanos / 1_000_000))).boxed()
        }
        "string" => texts(schema).prop_map(Value::from).boxed(),
        "boolean" => any::<bool>().prop_map(Value::from).boxed(),
        "integer" if schema["format"] == "int32" => any::<i32>().prop_map(Value::from).boxed(),
        "integer" => any::<i64>().prop_map(Value::from).boxed(),
        "any value" if schema["type"] == "object" => {
            collection::btree_map(".*", any_json(), 0..3).prop_map(|members| json!(members)).boxed()
        }
        "any value" => any_json(),
        "array" => {
            let least = usize::try_from(schema["minItems"].as_u64().unwrap_or(0)).unwrap();
            let items = values(&format!("{path}[]"), &schema["items"]);
            collection::vec(items, least..least + 3).prop_map(Value::from).boxed()
        }
        "map" => {
            let values = values(&format!("{path}.*"), &schema["additionalProperties"]);
            collection::btree_map(".*", values, 0..3).prop_map(|members| json!(members)).boxed()
        }
        "object" => objects(path, schema),
        other => panic!("{path}: {other} is no type of a definition so far"),
    }
}

fn texts(schema: &Value) -> BoxedStrategy<String> {
    if let Some(allowed) = schema["enum"].as_array() {
        let allowed: Vec<String> = allowed.iter().map(|text| text.as_str().unwrap().to_owned()).collect();
        return sample::select(allowed).boxed();
    }
    let odd = ["", "null", "0", "\"", "\\", "<&>\u{2028}\0\u{10ffff}"].map(ToOwned::to_owned);
    let least = usize::try_from(schema["minLength"].as_u64().unwrap_or(0)).unwrap();
    prop_oneof![3 => any::<String>(), 1 => sample::select(odd.to_vec())]
        .prop_map(move |text| if text.chars().count() < least { "x".repeat(least) } else { text })
        .boxed()
}

fn objects(path: &str, schema: &Value) -> BoxedStrategy<Value> {
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    let mut whole = Just(Map::new()).boxed();
    for (key, schema) in schema["properties"].as_object().into_iter().flatten() {
        let present = values(&format!("{path}.{key}"), schema).prop_map(Some);
        let member = if required.contains(&json!(key)) {
            present.boxed()
        } else {
            prop_oneof![4 => present, 2 => Just(None), 1 => Just(Some(Value::Null))].boxed()
        };
        let key = key.clone();
        whole = (whole, member)
            .prop_map(move |(mut whole, member)| {
                if let Some(member) = member {
                    whole.insert(key.clone(), member);
                }
                whole
            })
            .boxed();
    }
    whole.prop_map(Value::Object).boxed()
}

fn any_json() -> BoxedStrategy<Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<i32>().prop_map(|quarters| json!(f64::from(quarters) / 4.0)),
        any::<String>().prop_map(Value::from),
    ];
    let nested = leaf.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            collection::btree_map(".*", inner, 0..3).prop_map(|members| json!(members)),
        ]
    });
    nested.boxed()
}

/// Generates objects of a kind with valid metadata.
fn stored(kind: &'static str, schema: &Value) -> impl Strategy<Value = Value> + use<> {
    let labels = option::of(collection::btree_map("[a-z]{1,9}", "[a-z]{0,9}", 0..3));
    (objects(kind, schema), labels).prop_map(|(mut object, labels)| {
        object["metadata"] = json!({ "name": "x", "namespace": "fuse", "labels": labels });
        object
    })
}

/// Whether `whole` contains all members of `part` that are not zero.
fn is_within(part: &Value, whole: &Value) -> bool {
    match part {
        Value::Object(members) => {
            let mut members = members.iter().filter(|(_, member)| !is_zero(member));
            members.all(|(key, member)| whole.get(key).is_some_and(|found| is_within(member, found)))
        }
        Value::Array(items) => {
            let found = whole.as_array().map(Vec::as_slice).unwrap_or_default();
            items.len() == found.len() && items.iter().zip(found).all(|(item, found)| is_within(item, found))
        }
        _ => part == whole,
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Object(members) => members.values().all(is_zero),
        Value::Array(items) => items.is_empty(),
        Value::String(text) => text.is_empty(),
        other => *other == json!(null) || *other == json!(false) || *other == json!(0),
    }
}

/// Checks with generated objects that `write` neither refuses nor drops a property of `schema`.
fn assert_whole(kind: &'static str, schema: &Value, write: impl Fn(&Value) -> Result<Value, String>) {
    let mut runner = proptest::test_runner::TestRunner::default();
    let checked = runner.run(&stored(kind, schema), |mut object| {
        let sent = write(&object).map_err(|error| TestCaseError::fail(format!("{error}\n{object}")))?;
        for (path, _) in OMISSIONS.iter().filter(|(path, _)| path.starts_with(kind)) {
            let pointer = path.trim_start_matches(kind).replace('.', "/");
            if let Some(omitted) = object.pointer_mut(&pointer) {
                *omitted = Value::Null;
            }
        }
        object.as_object_mut().unwrap().retain(|key, _| key != "kind" && key != "apiVersion");
        prop_assert!(is_within(&object, &sent), "{object}\nis sent as\n{sent}");
        Ok(())
    });
    checked.unwrap_or_else(|error| panic!("{kind}: {error}"));
}

#[test]
fn whatever_a_definition_allows_is_read_and_arrives_whole() {
    for kind in ApiKind::ALL {
        assert_whole(kind.name(), &schema_of(kind), |object| encoded(kind, object));
    }
}

proptest! {
    #[test]
    fn v1_16_sidecars_miss_two_properties_of_a_configuration_and_no_more(
        stored in stored("Configuration", &schema_of(ApiKind::Configuration)),
    ) {
        let mut expected = encoded(ApiKind::Configuration, &stored).unwrap();
        if let Some(Value::Object(otel)) = expected.pointer_mut("/spec/tracing/otel") {
            otel.retain(|key, _| key != "headers" && key != "timeout");
        }
        let object = object::read(ApiKind::Configuration, &stored.to_string()).unwrap();
        let sent = object.form(SidecarVersion::V1_16).map_or_else(|| object.template.unresolved(), |form| form.json.clone());
        prop_assert_eq!(serde_json::from_slice::<Value>(&sent).unwrap(), expected);
    }
}

#[test]
fn a_dynamic_value_of_any_type_keeps_its_spelling() {
    for value in
        ["\"b\"", "6", "-0", "1.50", "1e3", "5.5", "true", "null", "[]", "{}", r#""\"hello there\"""#, r#""\u0041""#]
    {
        let component = component_with(value);
        assert!(component.contains(&format!(r#""value":{value},"secretKeyRef""#)), "{value}: {component}");
    }
}

/// Encodes a Component with a dynamic value for sidecars.
fn component_with(value: &str) -> String {
    let stored = format!(
        r#"{{"metadata":{{"name":"x","namespace":"fuse"}},"spec":{{"metadata":[{{"name":"p","value":{value}}}]}}}}"#
    );
    let component = object::read(ApiKind::Component, &stored).unwrap();
    String::from_utf8(component.template.unresolved().to_vec()).unwrap()
}

#[test]
fn a_dynamic_value_may_be_nested_as_deeply_as_the_api_server_reads() {
    const DEPTH: usize = 9_990;
    let value = format!("{}{}", "[".repeat(DEPTH), "]".repeat(DEPTH));
    assert!(component_with(&value).contains(&value), "the value is not as it was");
}

fn durations(path: &str, go_type: &GoType, found: &mut BTreeSet<String>) {
    match go_type {
        GoType::Duration => drop(found.insert(path.to_owned())),
        GoType::List(go_type) | GoType::Map(go_type) => durations(path, go_type, found),
        GoType::Struct(fields) => {
            for Field { key, go_type, .. } in *fields {
                durations(&format!("{path}.{key}"), go_type, found);
            }
        }
        _ => {}
    }
}

#[test]
fn only_durations_are_read_more_strictly_than_their_definition() {
    let mut found = BTreeSet::new();
    for kind in ApiKind::ALL {
        durations(kind.name(), &GoType::Struct(kind.root().fields), &mut found);
    }
    assert_eq!(found, BTreeSet::from(DURATIONS.map(ToOwned::to_owned)));
}

#[test]
fn a_text_that_is_no_duration_is_refused_by_its_path() {
    for path in DURATIONS {
        let (kind, path) = path.split_once('.').unwrap();
        let kind = ApiKind::ALL.into_iter().find(|candidate| candidate.name() == kind).unwrap();
        let mut object = path.rsplit('.').fold(json!("10"), |value, key| json!({ key: value }));
        object["metadata"] = json!({ "name": "x", "namespace": "fuse" });
        let error = object::read(kind, &object.to_string()).unwrap_err();
        assert!(error.reason.starts_with(&format!("field {path} is \"10\"")), "{error}");
    }
}
