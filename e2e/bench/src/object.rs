//! An object that a benchmark creates in the API server.

use serde_json::Value;

#[derive(Debug, Clone)]
pub struct Object {
    /// API path of the collection.
    pub collection: String,
    /// Must have `kind` and `metadata`.
    pub json: Value,
}

impl Object {
    /// API path of the object.
    pub fn path(&self) -> String {
        format!("{}/{}", self.collection, self.json["metadata"]["name"].as_str().unwrap_or_default())
    }

    /// An object of the core API group.
    pub fn core(namespace: &str, plural: &str, json: Value) -> Self {
        Self { collection: format!("/api/v1/namespaces/{namespace}/{plural}"), json }
    }
}
