//! Helpers for reading Kubernetes objects. Most of their fields are optional, and these helpers return an empty string
//! for a missing one.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Parses JSON as the type `K`. `None` if it does not fit that type.
pub fn typed<K: DeserializeOwned>(json: &Value) -> Option<K> {
    K::deserialize(json).ok()
}

/// The object's name, or an empty string if it has none.
pub fn name(metadata: &ObjectMeta) -> &str {
    metadata.name.as_deref().unwrap_or_default()
}

/// The object's namespace, or an empty string if it has none.
pub fn namespace(metadata: &ObjectMeta) -> &str {
    metadata.namespace.as_deref().unwrap_or_default()
}

/// The value of the annotation `key`, or an empty string if it is missing.
pub fn annotation<'a>(metadata: &'a ObjectMeta, key: &str) -> &'a str {
    metadata.annotations.as_ref().and_then(|all| all.get(key)).map_or("", String::as_str)
}

/// The value of the label `key`, or an empty string if it is missing.
pub fn label<'a>(metadata: &'a ObjectMeta, key: &str) -> &'a str {
    metadata.labels.as_ref().and_then(|all| all.get(key)).map_or("", String::as_str)
}
