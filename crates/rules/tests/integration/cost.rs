//! Large and repetitive objects cost a service little. The work is counted as allocations, of which each comparison of
//! names and each text needs some, so the count does not depend on the budget that it checks.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use rules::{Finding, Inventory, Kind, Object};
use serde_json::{Map, Value, json};

use crate::NAMESPACE;
use crate::robustness::examples_with_pointers;

/// The most that the API server accepts.
const LARGEST: usize = 3 << 20;
const ALLOCATIONS: u64 = 600_000;
const MEMORY: u64 = 12 << 20;
/// Bytes of all findings as JSON. One of them may repeat the object's scopes.
const REPORT: usize = 1 << 20;

/// Checks the objects as the operator does.
fn assert_cheap(objects: &Value) -> Vec<Finding> {
    let texts: Vec<String> = objects.as_array().unwrap().iter().map(Value::to_string).collect();
    let mut findings = Vec::new();
    let cost = allocation_counter::measure(|| {
        let mut inventory = Inventory::default();
        Kind::all().for_each(|kind| inventory.mark_listed(kind, None));
        inventory.always_check_scopes();
        let parsed = texts.iter().map(|text| rules::parse_checkable(Some(text)));
        parsed.filter_map(|json| Object::new(json, NAMESPACE)).for_each(|object| inventory.add(object));
        findings = rules::analyze(&inventory);
    });
    let report = serde_json::to_vec(&findings).unwrap().len();
    assert!(
        cost.count_total <= ALLOCATIONS && cost.bytes_max <= MEMORY && report <= REPORT,
        "{cost:?}, {report} bytes"
    );
    findings
}

/// Names with other digits are not compared, so these differ in letters.
fn similar(name: &str, number: usize) -> String {
    name.chars().chain(format!("{number:05}").bytes().map(|digit| char::from(digit - b'0' + b'a'))).collect()
}

fn varied(value: &Value, number: usize) -> Value {
    match value {
        Value::String(text) => similar(text, number).into(),
        Value::Array(items) => items.iter().map(|item| varied(item, number)).collect(),
        Value::Object(map) => map.iter().map(|(key, value)| (key.clone(), varied(value, number))).collect(),
        other => other.clone(),
    }
}

/// Adds similar items, entries or words.
fn grow(value: &mut Value, times: usize, separator: &str) {
    let numbers = 0..times.min(LARGEST / value.to_string().len());
    match value {
        Value::Array(items) => {
            let model = items.last().cloned().unwrap_or_default();
            items.extend(numbers.map(|number| varied(&model, number)));
        }
        Value::Object(map) => {
            let (key, model) = map.clone().into_iter().next_back().unwrap_or_default();
            map.extend(numbers.map(|number| (similar(&key, number), varied(&model, number))));
        }
        Value::String(text) => *text = numbers.map(|number| similar(text, number) + separator).collect(),
        _ => *value = numbers.collect(),
    }
}

#[test]
fn no_object_is_costly_whichever_of_its_parts_grows() {
    let mut examples = examples_with_pointers();
    for kind in Kind::all().filter(|kind| kind.has_scopes()) {
        let object = json!({"apiVersion": kind.api_version(), "kind": kind.name(), "scopes": ["a"], "spec": {"a": 1}});
        examples.push((vec![object], ["", "/0/scopes", "/0/spec"].map(str::to_owned).into()));
    }
    let config = ProptestConfig {
        cases: testkit::few_or_all(32, 256),
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    };
    let sizes = select(&[800, 1_600, 3_200, 4_800, 9_600, 30_000]);
    proptest!(config, |(at: [Index; 2], times in sizes, separator in select(&[",", ";", "=;", "("]))| {
        let (objects, pointers) = at[0].get(&examples);
        let mut objects = Value::from(objects.clone());
        // The first pointer is that of the list of objects.
        let pointer: &String = at[1].get(&pointers[1..]);
        grow(objects.pointer_mut(pointer).unwrap(), times, separator);
        assert_cheap(&objects);
    });
}

fn resource(kind: &str, spec: &Value) -> Value {
    json!([{"apiVersion": "dapr.io/v1alpha1", "kind": kind, "metadata": {"name": "a"}, "spec": spec}])
}

#[test]
fn many_targets_beside_many_similar_policies_are_cheap_and_the_first_gets_its_suggestion() {
    let name = |number| similar(&"t".repeat(95), number);
    let timeouts: Map<_, _> = (0..81).filter(|n| *n != 40).map(|number| (name(number), json!("5s"))).collect();
    let apps: Map<_, _> = (0..4000).map(|number| (number.to_string(), json!({"timeout": name(40)}))).collect();
    let findings =
        assert_cheap(&resource("Resiliency", &json!({"policies": {"timeouts": timeouts}, "targets": {"apps": apps}})));
    assert!(findings.iter().any(|finding| finding.fix.starts_with("write \"ttt")));
}

#[test]
fn scopes_are_not_copied_into_a_hundred_findings() {
    for (scopes, is_checked) in [(9_000, true), (50_000, false), (LARGEST / 4, false)] {
        let mut component = resource("Component", &json!({"type": "state.in-memory", "version": "v1", "metadata": []}));
        component[0]["scopes"] = vec!["a"; scopes].into();
        assert_eq!(!assert_cheap(&component).is_empty(), is_checked);
    }
}

#[test]
fn many_findings_of_one_rule_hide_no_other_but_suppression_does() {
    let password = json!({"name": "redisPassword", "secretKeyRef": {"name": "absent"}});
    let mut component =
        resource("Component", &json!({"type": "state.reddis", "version": "v1", "metadata": [password]}));
    component[0]["scopes"] = (0..120).map(|number| similar("app", number)).collect();
    for (words, wanted) in [("", &["DAPR1003", "DAPR1009"][..]), ("SecretMissing,\tDAPR1003\n", &[])] {
        component[0]["metadata"]["annotations"] = json!({rules::SUPPRESS_ANNOTATION: words});
        let errors = assert_cheap(&component).into_iter().filter(|found| found.severity == rules::Severity::Error);
        assert_eq!(errors.map(|found| found.rule.code).collect::<Vec<_>>(), wanted);
    }
}
