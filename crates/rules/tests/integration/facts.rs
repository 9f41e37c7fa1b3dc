//! The generated facts agree with their sources.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::documents;

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// The format is described in `src/schema.rs`. The rules never read `status`.
fn describe(facts: &mut String, name: &str, schema: &Value, is_required: bool, depth: usize) {
    let allowed: Vec<&str> = schema["enum"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    write!(facts, "{:depth$}{name} {}", "", schema["type"].as_str().unwrap_or("any")).unwrap();
    facts.push_str(if is_required && schema["default"].is_null() { " required" } else { "" });
    writeln!(facts, "{}{}", if allowed.is_empty() { "" } else { " = " }, allowed.join("|")).unwrap();
    let fields = schema["properties"].as_object().into_iter().flatten();
    for (name, field) in fields.filter(|(name, _)| depth > 0 || *name != "status") {
        let is_required = schema["required"].as_array().is_some_and(|names| names.contains(&name.as_str().into()));
        describe(facts, name, field, is_required, depth + 1);
    }
    for items in [&schema["items"], &schema["additionalProperties"]].into_iter().filter(|items| items.is_object()) {
        describe(facts, "*", items, false, depth + 1);
    }
}

#[test]
fn the_known_fields_are_those_of_the_crds() {
    let mut files: Vec<_> =
        fs::read_dir(root().join("charts/dapr/crds")).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    let mut facts = "# Generated from charts/dapr/crds by `make golden`.\n".to_owned();
    for crd in files.iter().flat_map(|file| documents(&fs::read_to_string(file).unwrap())) {
        for version in crd["spec"]["versions"].as_array().unwrap() {
            let [kind, name] = [&crd["spec"]["names"]["kind"], &version["name"]].map(|text| text.as_str().unwrap());
            describe(&mut facts, &format!("{kind}/{name}"), &version["schema"]["openAPIV3Schema"], false, 0);
        }
    }
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "facts/fields.txt", &facts);
}

#[test]
fn the_known_components_are_those_of_the_pinned_module() {
    let modules = fs::read_to_string(root().join("e2e/modules/upstream/go.mod")).unwrap();
    let pinned =
        modules.lines().find_map(|line| line.trim().strip_prefix("github.com/dapr/components-contrib ")).unwrap();
    let header = include_str!("../../facts/components.txt").lines().next().unwrap();
    assert!(header.contains(&format!("components-contrib@{pinned}")), "run facts/generator again: {header}");
}
