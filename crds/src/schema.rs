//! Converts the JSON schemas that schemars generates into the form that a CustomResourceDefinition needs.
//!
//! The result is a structural schema with sorted keys. Like upstream's schemas, it has no `nullable` and no number
//! format except `int32`. It has a `default` only where a field sets the extension `x-crdgen-default`.

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

/// The CRD schema of the resource type `T`, including `apiVersion`, `kind`, `metadata` and `status`.
pub(crate) fn root<T: JsonSchema>() -> Value {
    let settings = SchemaSettings::openapi3().with(|settings| {
        settings.inline_subschemas = true;
        settings.meta_schema = None;
    });
    let mut schema = structural(settings.into_generator().into_root_schema_for::<T>().to_value());
    if let Some(properties) = schema.get_mut("properties").and_then(Value::as_object_mut) {
        properties.insert("metadata".into(), json!({ "type": "object" }));
        properties.insert("status".into(), crate::status::schema());
    }
    sorted(schema)
}

/// Schema keywords that are removed, because a CRD must not have them or does not need them.
const DROPPED: [&str; 5] = ["title", "nullable", "default", "components", "definitions"];

fn structural(schema: Value) -> Value {
    let Value::Object(object) = unwrap_option(schema) else {
        // The schema `true` allows any value.
        return json!({ "x-kubernetes-preserve-unknown-fields": true });
    };
    let mut result = Map::new();
    for (key, value) in object {
        match key.as_str() {
            dropped if DROPPED.contains(&dropped) => {}
            "x-crdgen-default" => drop(result.insert("default".into(), value)),
            "format" if value != "int32" => {}
            "type" => drop(result.insert(key, without_null_type(value))),
            "enum" => drop(result.insert(key, without_null_value(value))),
            "properties" => drop(result.insert(key, structural_properties(value))),
            "items" | "additionalProperties" => drop(result.insert(key, structural(value))),
            "description" => drop(result.insert(key, one_line(value))),
            _ => drop(result.insert(key, value)),
        }
    }
    Value::Object(result)
}

fn structural_properties(properties: Value) -> Value {
    match properties {
        Value::Object(map) => Value::Object(map.into_iter().map(|(key, value)| (key, structural(value))).collect()),
        other => other,
    }
}

/// Replaces the schema of an `Option` with that of its content. schemars describes an optional object as `anyOf` the
/// object and null. Keywords next to `anyOf` override those of the object.
fn unwrap_option(schema: Value) -> Value {
    let Value::Object(mut object) = schema else { return schema };
    let Some(Value::Array(choices)) = object.remove("anyOf") else { return Value::Object(object) };
    let mut merged = Map::new();
    for choice in choices {
        if let Value::Object(choice) = choice
            && !is_null(&choice)
        {
            merged.extend(choice);
        }
    }
    merged.extend(object);
    Value::Object(merged)
}

fn is_null(schema: &Map<String, Value>) -> bool {
    schema.get("type").is_some_and(|kind| kind == "null")
        || schema.get("enum").is_some_and(|values| *values == json!([null]))
}

fn without_null_type(kind: Value) -> Value {
    let Value::Array(kinds) = kind else { return kind };
    kinds.into_iter().find(|kind| kind != "null").unwrap_or(Value::Null)
}

fn without_null_value(values: Value) -> Value {
    let Value::Array(values) = values else { return values };
    Value::Array(values.into_iter().filter(|value| !value.is_null()).collect())
}

/// Joins the lines of a description, whose line breaks come from the wrapping of doc comments.
fn one_line(description: Value) -> Value {
    match description {
        Value::String(text) => Value::String(text.split_whitespace().collect::<Vec<_>>().join(" ")),
        other => other,
    }
}

/// Sorts all keys and `required` lists, so that the generated files give small, stable diffs.
fn sorted(value: Value) -> Value {
    match value {
        Value::Object(map) => {
            let mut entries: Vec<_> = map.into_iter().collect();
            entries.sort_by(|(a, _), (b, _)| a.cmp(b));
            Value::Object(
                entries
                    .into_iter()
                    .map(|(key, value)| {
                        let value = if key == "required" { sorted_texts(value) } else { sorted(value) };
                        (key, value)
                    })
                    .collect(),
            )
        }
        Value::Array(items) => Value::Array(items.into_iter().map(sorted).collect()),
        other => other,
    }
}

fn sorted_texts(value: Value) -> Value {
    let Value::Array(mut items) = value else { return sorted(value) };
    items.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
    Value::Array(items)
}
