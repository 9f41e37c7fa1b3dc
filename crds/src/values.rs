//! Types of field values that need special handling when a resource is encoded for sidecars: durations, values that may
//! come from a Secret, and arbitrary JSON (docs/compatibility/crds.md#values).

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::go::{GoType, GoValue};

/// A Go duration. The definition allows any text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Duration(pub String);

impl GoValue for Duration {
    const GO_TYPE: GoType = GoType::Duration;
}

/// A value that the field `secretKeyRef` beside it may replace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct SecretValue(pub DynamicValue);

impl GoValue for SecretValue {
    const GO_TYPE: GoType = GoType::Secret;
}

/// Any JSON value, unparsed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DynamicValue(Box<RawValue>);

impl DynamicValue {
    /// The JSON as it was written.
    pub fn json(&self) -> &str {
        self.0.get()
    }
}

impl GoValue for DynamicValue {
    const GO_TYPE: GoType = GoType::Raw;
}

impl PartialEq for DynamicValue {
    fn eq(&self, other: &Self) -> bool {
        self.json() == other.json()
    }
}

impl JsonSchema for DynamicValue {
    fn schema_name() -> Cow<'static, str> {
        "DynamicValue".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "x-kubernetes-preserve-unknown-fields": true })
    }
}

#[cfg(test)]
mod tests {
    use super::DynamicValue;

    #[test]
    fn numbers_keep_their_text() {
        for text in ["5", "5.0", "1e3", "123456789012345678901234567890", r#"{"a":1.50}"#, r#""\u003c""#] {
            let value: DynamicValue = serde_json::from_str(text).unwrap();
            assert_eq!(value.json(), text);
            assert_eq!(serde_json::to_string(&value).unwrap(), text);
        }
    }
}
