//! Lenient accessors for JSON of any shape. A value of the wrong type reads as an empty string, list or map, so most
//! checks need no error handling. The schema check in `checks::fields` reports the wrong type.

use std::borrow::Cow;

use serde_json::Value;

/// The value of a string, or an empty one for anything else.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A string, number or boolean converted to a string, as daprd passes it to a component. Empty for any other value.
pub fn scalar(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Bool(_) | Value::Number(_) => value.to_string().into(),
        _ => text(value).into(),
    }
}

/// The items of a list, or none for anything else.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// The entries of a map, or none for anything else.
pub fn entries(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    value.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value))
}

/// The JSON type of a value in words, for messages that must not show the value itself.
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
