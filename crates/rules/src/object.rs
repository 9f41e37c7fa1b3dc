//! The input of the checks: a Kubernetes object as JSON, with its positions in the file that it came from, if any.

use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::json::{entries, items, text};
use crate::kind::{DAPR_GROUP, Kind, group};
use crate::nearest::nearest;
use crate::schema;
use crate::sidecar::finding::quoted;
use crate::sidecar::workload::Workload;
use crate::usage::{Usage, read_as_daprd};

/// An object that the rules check or look up. For a Secret, it holds only the names of the keys, and no values.
#[derive(Debug, Clone)]
pub struct Object {
    kind: Kind,
    namespace: String,
    json: Value,
    origin: Option<Origin>,
    usage: Usage,
}

/// The file from which an object was read. It lets findings name a line and a column.
#[derive(Debug, Clone)]
pub struct Origin {
    /// Path of the file, as the user gave it.
    pub file: Arc<str>,
    /// Where the object and each of its fields begin in the file.
    pub positions: Positions,
}

/// The positions of a JSON value and of everything in it. An entry of a map has the position of its key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Positions {
    /// Line number, starting at 1.
    pub line: u32,
    /// Column in characters, starting at 1.
    pub column: u32,
    /// The positions of the map's entries or the list's items, in their order.
    pub children: Vec<Positions>,
}

impl Object {
    /// Wraps the JSON of a manifest, or returns `None` if no rule reads objects of its kind. `default_namespace`
    /// applies if the object names no namespace.
    pub fn new(json: Value, default_namespace: &str) -> Option<Self> {
        let api_version = text(&json["apiVersion"]);
        // Recognize a Dapr resource even if its `apiVersion` is misspelt, so that the mistake is reported instead of
        // the object being skipped.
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

    /// Like [`Self::new`], for an object that was read from an API server. It gets [`Usage::Accepted`].
    pub fn accepted(json: Value, default_namespace: &str) -> Option<Self> {
        Some(Self::new(json, default_namespace)?.with_usage(Usage::Accepted))
    }

    /// Marks the object as read from a file.
    #[must_use]
    pub fn with_origin(self, origin: Origin) -> Self {
        Self { origin: Some(origin), ..self }
    }

    /// Sets how the object reaches daprd. For [`Usage::SelfHosted`], this also normalizes the JSON to what daprd would
    /// read from the file.
    #[must_use]
    pub fn with_usage(mut self, usage: Usage) -> Self {
        if let Some(schema) = schema::of(&self.json).filter(|_| usage == Usage::SelfHosted) {
            // daprd parses a Configuration with a case-sensitive parser, and the other kinds with one that ignores the
            // case of field names.
            read_as_daprd(&mut self.json, schema, self.kind != Kind::Configuration);
        }
        Self { usage, ..self }
    }

    /// The object's kind, regardless of its API version.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The object's namespace. For a Namespace object, this is its own name.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The object's name. Empty if the API server is to generate it from `generateName`.
    pub fn name(&self) -> &str {
        text(&self.json["metadata"]["name"])
    }

    /// The object's JSON as it was given, except that a Secret has lost its values, and that an object with
    /// [`Usage::SelfHosted`] is normalized.
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// The file that the object came from. `None` if it was not read from a file.
    pub fn origin(&self) -> Option<&Origin> {
        self.origin.as_ref()
    }

    pub(crate) fn usage(&self) -> Usage {
        self.usage
    }

    /// The folder of the object's file. `None` if it was not read from a file.
    pub(crate) fn folder(&self) -> Option<&Path> {
        Path::new(&*self.origin.as_ref()?.file).parent()
    }

    pub(crate) fn spec(&self) -> &Value {
        &self.json["spec"]
    }

    pub(crate) fn annotation(&self, key: &str) -> &Value {
        &self.json["metadata"]["annotations"][key]
    }

    /// The app IDs in the top-level `scopes`, or in the short form `spec.scopes` of a Subscription. Empty means all
    /// apps, or that the kind has no scopes.
    pub(crate) fn scopes(&self) -> &[Value] {
        match items(&self.json["scopes"]) {
            [] if self.kind == Kind::Subscription => items(&self.spec()["scopes"]),
            scopes if self.kind.has_scopes() => scopes,
            _ => &[],
        }
    }

    /// The kind and the quoted name for use in messages, such as `Component "orders"`.
    pub(crate) fn title(&self) -> String {
        format!("{} {}", text(&self.json["kind"]), quoted(self.name()))
    }
}

/// Whether a value is a single line with a trailing newline, as `echo` writes it. A value that looks like JSON or XML
/// does not count, because the newline is harmless there.
fn has_stray_newline(value: &[u8]) -> bool {
    let line = str::from_utf8(value).unwrap_or_default();
    line.ends_with('\n') && !line.trim_end().contains('\n') && !line.starts_with(['{', '[', '<'])
}

/// Reduces a Secret to its name, and the names of its keys with whether the value has a stray newline. Annotations are
/// dropped too, because `kubectl apply` copies the values into one of them.
fn without_values(secret: &Value) -> Value {
    let encoded = entries(&secret["data"]).map(|(key, value)| (key, STANDARD.decode(text(value)).unwrap_or_default()));
    let values = encoded.chain(entries(&secret["stringData"]).map(|(key, value)| (key, text(value).into())));
    let keys: Map<String, Value> = values.map(|(key, it)| (key.to_owned(), has_stray_newline(&it).into())).collect();
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret["metadata"]["name"]}, "data": keys})
}
