//! Reads and writes parts of a JSON object without decoding the rest. Errors name the field.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::go_json;

/// The members of a JSON object by key, with their values left unparsed.
pub type RawMap<'a> = BTreeMap<String, &'a RawValue>;

/// Max characters of an invalid value that an error message quotes.
const SHOWN_CHARS: usize = 40;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("field {path} is {found} where {expected} is allowed")]
pub struct FieldError {
    /// The path of the invalid field, such as `spec.metadata[0].name`.
    pub path: String,
    pub found: String,
    pub expected: &'static str,
}

/// Splits a JSON object into its members. Returns `None` if `raw` is absent or not an object.
pub fn map(raw: Option<&RawValue>) -> Option<RawMap<'_>> {
    serde_json::from_str(raw?.get()).ok()
}

/// Decodes the field at `path` as a `T`. `expected` describes that type for the error message, such as "a string".
pub fn read<'a, T: Deserialize<'a>>(raw: &'a RawValue, path: &str, expected: &'static str) -> Result<T, FieldError> {
    let text = raw.get();
    serde_json::from_str(text).map_err(|_| {
        let found = match text.as_bytes().first() {
            Some(b'{') => "an object".to_owned(),
            Some(b'[') => "a list".to_owned(),
            _ => text.chars().take(SHOWN_CHARS).collect(),
        };
        FieldError { path: path.trim_start_matches('.').to_owned(), found, expected }
    })
}

pub fn read_map<'a>(raw: &'a RawValue, path: &str) -> Result<RawMap<'a>, FieldError> {
    read(raw, path, "an object")
}

/// Decodes a string field. Returns an empty string if the field is absent or `null`.
pub fn read_text(raw: Option<&RawValue>, path: &str) -> Result<String, FieldError> {
    match present(raw) {
        None => Ok(String::new()),
        Some(raw) => read(raw, path, "a string"),
    }
}

/// Decodes a list of strings. Returns an empty list if the field is absent or `null`.
pub fn read_texts(raw: Option<&RawValue>, path: &str) -> Result<Vec<String>, FieldError> {
    match present(raw) {
        None => Ok(Vec::new()),
        Some(raw) => read(raw, path, "a list of strings"),
    }
}

/// Maps JSON `null` to `None`, because Go's decoder treats it like an absent field.
pub fn present(raw: Option<&RawValue>) -> Option<&RawValue> {
    raw.filter(|raw| raw.get().trim() != "null")
}

pub fn raw_text(text: &str) -> Box<RawValue> {
    let mut json = Vec::new();
    go_json::push_json_string(text, &mut json);
    raw(json)
}

pub fn raw_map(members: &RawMap<'_>) -> Box<RawValue> {
    let mut json = Vec::from(b"{");
    for (place, (key, value)) in members.iter().enumerate() {
        if place > 0 {
            json.push(b',');
        }
        go_json::push_json_string(key, &mut json);
        json.push(b':');
        json.extend_from_slice(value.get().as_bytes());
    }
    json.push(b'}');
    raw(json)
}

fn raw(json: Vec<u8>) -> Box<RawValue> {
    let json = String::from_utf8(json).expect("JSON is put together from text only");
    RawValue::from_string(json).expect("the parts are JSON, and so is their arrangement")
}
