//! Objects of any form, and inventories of any size.

use proptest::prelude::*;
use rules::rule::ALL;
use rules::{Inventory, Kind, MAX_FINDINGS, Object};
use serde_json::{Value, json};

use crate::examples::{RIGHT, example, without};
use crate::{NAMESPACE, documents, object};

fn pointers(value: &Value, path: &str, all: &mut Vec<String>) {
    all.push(path.to_owned());
    for (key, child) in value.as_object().into_iter().flatten() {
        pointers(child, &format!("{path}/{}", key.replace('/', "~1")), all);
    }
    for (at, child) in value.as_array().into_iter().flatten().enumerate() {
        pointers(child, &format!("{path}/{at}"), all);
    }
}

/// Analyzes the objects with one value replaced.
fn analyze_with(objects: &[Value], pointer: &str, replacement: &Value) {
    let mut objects = Value::from(objects);
    *objects.pointer_mut(pointer).unwrap() = replacement.clone();
    let mut inventory = Inventory::default();
    Kind::all().for_each(|kind| inventory.mark_listed(kind, None));
    let objects = objects.as_array().into_iter().flatten().filter_map(|json| Object::new(json.clone(), NAMESPACE));
    objects.for_each(|object| inventory.add(object));
    for finding in rules::analyze(&inventory) {
        assert!(!finding.to_string().contains(char::is_control), "{finding:?}");
    }
}

pub fn examples_with_pointers() -> Vec<(Vec<Value>, Vec<String>)> {
    let examples = ALL.iter().map(|rule| documents(&without(&example(rule), RIGHT)));
    let with_pointers = examples.map(|objects| {
        let mut all = Vec::new();
        pointers(&objects.clone().into(), "", &mut all);
        (objects, all)
    });
    with_pointers.collect()
}

#[test]
fn a_value_of_another_type_in_any_place_causes_no_panic() {
    for (objects, pointers) in examples_with_pointers() {
        for pointer in &pointers {
            for replacement in [json!(null), json!(u64::MAX), json!("é\n\u{1b}[2J"), json!([7]), json!({"\n": {}})] {
                analyze_with(&objects, pointer, &replacement);
            }
        }
    }
}

#[test]
fn any_text_in_any_place_causes_no_panic() {
    let examples = examples_with_pointers();
    proptest!(|(at in any::<(prop::sample::Index, prop::sample::Index)>(), text in "([0-9a-z@=;,./ -]|\\PC){0,12}")| {
        let (objects, pointers) = at.0.get(&examples);
        analyze_with(objects, &pointers[at.1.index(pointers.len())], &text.into());
    });
}

#[test]
fn the_findings_of_one_object_are_limited() {
    let keys: Value = (0..1000).map(|n| json!({"name": format!("key{n}"), "value": ""})).collect();
    let spec = json!({"type": "state.in-memory", "version": "v1", "metadata": keys});
    let component =
        json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": {"name": "a"}, "spec": spec});
    assert_eq!(rules::check(&object(component)).len(), MAX_FINDINGS);
}
