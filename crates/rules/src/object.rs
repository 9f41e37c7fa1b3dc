//! An object as JSON, and where it stands in its file.

use std::path::Path;
use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::json::{entries, items, text};
use crate::kind::{DAPR_GROUP, Kind, group};
use crate::nearest::nearest;
use crate::schema;
use crate::sidecar::finding::quoted;
use crate::sidecar::workload::Workload;
use crate::usage::{Usage, read_as_daprd};

/// An object that rules read. Of a Secret it holds only the names of the keys.
#[derive(Debug, Clone)]
pub struct Object {
    kind: Kind,
    namespace: String,
    json: Value,
    origin: Option<Origin>,
    usage: Usage,
}

/// Only objects of files have one, and it gives their findings a line.
#[derive(Debug, Clone)]
pub struct Origin {
    /// The path, as the user gave it.
    pub file: Arc<str>,
    /// Those of the object and its fields.
    pub positions: Positions,
}

/// The positions of a JSON value and of everything in it. An entry of a map has the position of its key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Positions {
    /// From 1.
    pub line: u32,
    /// From 1, in characters.
    pub column: u32,
    /// In the order of the map's entries or the list's items.
    pub children: Vec<Positions>,
}

impl Object {
    /// Returns `None` for objects that no rule reads. `default_namespace` applies if the object names none.
    pub fn new(json: Value, default_namespace: &str) -> Option<Self> {
        let api_version = text(&json["apiVersion"]);
        // A mistake in `apiVersion` must not hide one of Dapr's resources.
        let is_meant = json["spec"].is_object()
            && (!api_version.contains('/') || nearest(group(api_version), [DAPR_GROUP]).is_some());
        let meant = Some(Kind::of(DAPR_GROUP, text(&json["kind"]))).filter(|kind| is_meant && kind.is_dapr());
        let kind = meant.unwrap_or_else(|| Kind::of(api_version, text(&json["kind"])));
        let is_workload = || json["kind"].is_string() && Workload::of(&json, "").is_some();
        if kind == Kind::Other && group(api_version) != DAPR_GROUP && !is_workload() {
            return None;
        }
        let named = text(&json["metadata"][if kind == Kind::Namespace { "name" } else { "namespace" }]);
        let namespace = if named.is_empty() { default_namespace } else { named }.to_owned();
        let json = if kind == Kind::Secret { without_values(&json) } else { json };
        Some(Self { kind, namespace, json, origin: None, usage: Usage::Applied })
    }

    /// The same for an object that comes from an API server.
    pub fn accepted(json: Value, default_namespace: &str) -> Option<Self> {
        Some(Self::new(json, default_namespace)?.with_usage(Usage::Accepted))
    }

    /// Marks the object as read from a file.
    #[must_use]
    pub fn with_origin(self, origin: Origin) -> Self {
        Self { origin: Some(origin), ..self }
    }

    /// Says how the object of a file reaches daprd.
    #[must_use]
    pub fn with_usage(mut self, usage: Usage) -> Self {
        if let Some(schema) = schema::of(&self.json).filter(|_| usage == Usage::SelfHosted) {
            // daprd reads a Configuration with another parser than the other kinds.
            read_as_daprd(&mut self.json, schema, self.kind != Kind::Configuration);
        }
        Self { usage, ..self }
    }

    /// Its kind, whatever the version.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// A Namespace is in itself.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Empty if the API server generates it.
    pub fn name(&self) -> &str {
        text(&self.json["metadata"]["name"])
    }

    /// As it was given, except for a Secret and for [`Usage::SelfHosted`].
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// `None` for an object of the cluster.
    pub fn origin(&self) -> Option<&Origin> {
        self.origin.as_ref()
    }

    pub(crate) fn usage(&self) -> Usage {
        self.usage
    }

    /// That of its file.
    pub(crate) fn folder(&self) -> Option<&Path> {
        Path::new(&*self.origin.as_ref()?.file).parent()
    }

    pub(crate) fn spec(&self) -> &Value {
        &self.json["spec"]
    }

    pub(crate) fn annotation(&self, key: &str) -> &Value {
        &self.json["metadata"]["annotations"][key]
    }

    /// A Subscription may have them in its `spec`.
    pub(crate) fn scopes(&self) -> &[Value] {
        match items(&self.json["scopes"]) {
            [] if self.kind == Kind::Subscription => items(&self.spec()["scopes"]),
            scopes if self.kind.has_scopes() => scopes,
            _ => &[],
        }
    }

    /// Such as `Component "orders"`.
    pub(crate) fn title(&self) -> String {
        format!("{} {}", text(&self.json["kind"]), quoted(self.name()))
    }
}

/// Annotations are dropped too, because `kubectl apply` copies the values into one.
fn without_values(secret: &Value) -> Value {
    let keys = entries(&secret["data"]).chain(entries(&secret["stringData"]));
    let keys: Map<String, Value> = keys.map(|(key, _)| (key.to_owned(), Value::Null)).collect();
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret["metadata"]["name"]}, "data": keys})
}
