//! The seven kinds as daprd decodes and compares them.
//!
//! daprd decodes into Go types and compares these with `reflect.DeepEqual`. So unknown keys are ignored, an absent key
//! equals `null` and the zero value of a plain field, a missing list differs from an empty one, `72h` equals `72h0m0s`,
//! and dynamic values are compared byte for byte. The comparison omits `kind`, `apiVersion`, and all keys of `metadata`
//! except those in [`Object`].

mod shape;
mod types;

use std::collections::BTreeMap;

use operator::core::api_kind::ApiKind;
use serde_json::Value;
use serde_json::value::RawValue;

use self::shape::{Shape, fields, parse};
use self::types::{CONFIGURATION_1_16, TYPES};

/// A decoded object.
#[derive(Debug, Clone, PartialEq)]
pub struct Object {
    pub name: String,
    pub namespace: String,
    /// Not compared. 0 if it is missing.
    pub generation: i64,
    /// `spec`, `auth` and `scopes` with every field of the Go type: `null` is a nil pointer, list, map or dynamic
    /// value, and a dynamic value is a string of its bytes.
    pub body: Value,
}

impl Object {
    /// Decodes a message. An error names the field.
    pub fn read(kind: ApiKind, json: &str) -> Result<Self, String> {
        Self::shaped(&TYPES[&kind], json)
    }

    /// Decodes a Configuration as 1.16 does: `otel.headers` is a string and `otel.timeout` a number there.
    pub fn read_configuration_of_1_16(json: &str) -> Result<Self, String> {
        let as_1_16 = Self::shaped(&CONFIGURATION_1_16, json)?;
        Ok(Self::read(ApiKind::Configuration, json).unwrap_or(as_1_16))
    }

    fn shaped(shape: &Shape, json: &str) -> Result<Self, String> {
        let keys: BTreeMap<String, Box<RawValue>> = parse(json, "object")?;
        let metadata =
            fields([("name namespace", Shape::Text), ("generation", Shape::Int), ("creationTimestamp", Shape::Time)]);
        let metadata = metadata.read(keys.get("metadata").map_or("null", |raw| raw.get()), "metadata")?;
        Ok(Self {
            name: text(&metadata, "/name").to_owned(),
            namespace: text(&metadata, "/namespace").to_owned(),
            generation: metadata["generation"].as_i64().unwrap_or_default(),
            body: shape.read(json, "")?,
        })
    }

    /// daprd's `differ.AreSame`.
    pub fn is_same(&self, other: &Self, kind: ApiKind) -> bool {
        let compares_namespace =
            matches!(kind, ApiKind::Configuration | ApiKind::Resiliency | ApiKind::WorkflowAccessPolicy);
        self.name == other.name && self.body == other.body && (!compares_namespace || self.namespace == other.namespace)
    }

    pub fn text(&self, pointer: &str) -> &str {
        text(&self.body, pointer)
    }

    pub fn list(&self, pointer: &str) -> &[Value] {
        self.body.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    pub fn is_true(&self, pointer: &str) -> bool {
        self.body.pointer(pointer).and_then(Value::as_bool).unwrap_or(false)
    }

    pub fn has(&self, pointer: &str) -> bool {
        self.body.pointer(pointer).is_some_and(|value| !value.is_null())
    }

    pub fn is_scoped_to(&self, app_id: &str) -> bool {
        let scopes = self.list("/scopes");
        scopes.is_empty() || scopes.iter().any(|scope| scope == app_id)
    }
}

/// The text at a JSON pointer; empty if there is none.
pub fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}
