//! Reads JSON of any form: a value of the wrong type counts as empty. The check of fields reports it.

use std::borrow::Cow;

use serde_json::Value;

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A text, number or boolean as daprd passes it to a component.
pub fn scalar(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Bool(_) | Value::Number(_) => value.to_string().into(),
        _ => text(value).into(),
    }
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

pub fn entries(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    value.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value))
}

/// The type of a value, for messages that must not show the value.
pub fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "a map",
    }
}
