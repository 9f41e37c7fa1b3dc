//! The contents of the cluster: objects and Secrets as users stored them.

use std::collections::{BTreeMap, BTreeSet};

use operator::core::api_kind::ApiKind;
use serde_json::{Value, json};

/// A stored object. Its fields are the choices of a user; [`Stored::json`] returns the object itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    pub kind: ApiKind,
    pub name: String,
    pub namespace: String,
    /// A value in the spec that sidecars compare.
    pub spec: u32,
    /// Name and key of the referenced Secret.
    pub secret: Option<(String, String)>,
    /// Whether the object refers to the sidecar's environment or to another secret store, if its kind supports that.
    pub refers_elsewhere: bool,
    pub scopes: Vec<String>,
    pub label: u32,
    pub is_unreadable: bool,
    pub version: u64,
    /// Begins at 1 again when the object is created again.
    pub generation: u32,
    /// The version with which it was created.
    pub uid: u64,
    /// Whether the object is a Component that ends a sidecar if it does not start.
    pub is_required: bool,
}

impl Stored {
    /// The JSON that the API server returns.
    pub fn json(&self) -> String {
        let metadata = json!({
            "name": self.name, "namespace": self.namespace, "uid": self.uid.to_string(), "resourceVersion": self.version.to_string(),
            "generation": self.generation, "labels": { "label": self.label.to_string() },
        });
        let mut object = json!({ "metadata": metadata, "spec": self.spec() });
        if self.kind != ApiKind::Configuration && !self.scopes.is_empty() {
            object["scopes"] = json!(self.scopes);
        }
        if self.refers_elsewhere && matches!(self.kind, ApiKind::HttpEndpoint) {
            object["auth"] = json!({ "secretStore": "vault" });
        }
        object.to_string()
    }

    fn without_metadata(&self) -> String {
        Self { label: 0, version: 0, generation: 0, uid: 0, ..self.clone() }.json()
    }

    fn spec(&self) -> Value {
        let value = self.spec.to_string();
        let timeout = if self.is_unreadable { "10" } else { "10s" };
        match self.kind {
            ApiKind::Component => json!({
                "type": "state.redis", "version": "v1", "ignoreErrors": !self.is_required,
                "metadata": self.pairs(json!({ "name": "host", "value": value })),
            }),
            ApiKind::Configuration => json!({
                "features": [{ "name": "HotReload", "enabled": true }],
                "tracing": { "samplingRate": value, "otel": {
                    "protocol": "grpc", "endpointAddress": "e", "isSecure": false, "timeout": timeout,
                    "headers": self.pairs(json!({ "name": "h", "value": "v" })) } },
            }),
            ApiKind::HttpEndpoint => json!({
                "baseUrl": format!("http://{value}"), "headers": self.pairs(json!({ "name": "h", "value": "v" })),
            }),
            ApiKind::McpServer => json!({
                "ignoreErrors": true,
                "endpoint": { "streamableHTTP": { "url": format!("http://{value}"), "timeout": timeout,
                    "headers": self.pairs(json!({ "name": "h", "value": "v" })) } },
            }),
            ApiKind::Resiliency => json!({ "policies": { "timeouts": { "t": format!("{value}s") } } }),
            ApiKind::Subscription => json!({ "pubsubname": "p", "topic": value, "routes": { "default": "/x" } }),
            ApiKind::WorkflowAccessPolicy => json!({ "rules": [{ "callers": [{ "appID": value }] }] }),
        }
    }

    fn pairs(&self, first: Value) -> Value {
        let mut pairs = vec![first];
        if let Some((secret, key)) = &self.secret {
            pairs.push(json!({ "name": "p", "secretKeyRef": { "name": secret, "key": key } }));
        }
        if self.refers_elsewhere && self.kind == ApiKind::HttpEndpoint {
            pairs.push(json!({ "name": "X-Region", "envRef": "HOME" }));
        }
        json!(pairs)
    }

    /// Whether a sidecar may resolve references in the object itself. It then takes the same object for a changed one.
    pub fn has_references(&self) -> bool {
        self.secret.is_some() || self.refers_elsewhere && self.kind == ApiKind::HttpEndpoint
    }

    pub fn is_for(&self, app: &str) -> bool {
        self.scopes.is_empty() || self.scopes.iter().any(|scope| scope == app)
    }
}

/// Changes of one object by application.
pub type Changes = BTreeMap<&'static str, u32>;

pub type Id = (String, ApiKind, String);

/// One version of an object.
#[derive(Debug, Clone)]
pub struct Written {
    pub id: Id,
    /// The changes of the object until then.
    pub changes: Changes,
    pub is_unreadable: bool,
}

/// The cluster.
#[derive(Debug, Default)]
pub struct Truth {
    pub objects: BTreeMap<Id, Stored>,
    /// The last readable version of each existing object, or the first version if none was readable.
    readable: BTreeMap<Id, Stored>,
    pub secrets: BTreeMap<(String, String), BTreeMap<String, u32>>,
    /// The `resourceVersion` of each Secret.
    pub secret_versions: BTreeMap<(String, String), String>,
    version: u64,
    /// Number of changes of an object that an app can see, without changes of Secrets.
    pub changes: BTreeMap<(Id, &'static str), u32>,
    pub versions: BTreeMap<u64, Written>,
    /// Number of changes of an object's Secret, including changes of the reference.
    pub rotations: BTreeMap<Id, u32>,
    apps: BTreeSet<&'static str>,
}

impl Truth {
    pub fn new(apps: &[&'static str]) -> Self {
        Self { apps: apps.iter().copied().collect(), ..Self::default() }
    }

    /// Stores an object. Returns the JSON for watches.
    pub fn store(&mut self, mut object: Stored) -> String {
        self.version += 1;
        object.version = self.version;
        let id = (object.namespace.clone(), object.kind, object.name.clone());
        (object.uid, object.generation) = self.objects.get(&id).map_or((self.version, 1), |before| {
            let is_same = object.without_metadata() == before.without_metadata();
            (before.uid, before.generation + u32::from(!is_same))
        });
        let before = self.readable.get(&id).cloned();
        let json = object.json();
        self.objects.insert(id.clone(), object.clone());
        if !object.is_unreadable {
            self.readable.insert(id.clone(), object.clone());
            if before.as_ref().and_then(|before| before.secret.clone()) != object.secret {
                *self.rotations.entry(id.clone()).or_default() += 1;
            }
            self.count(&id, before.as_ref(), Some(&object));
        } else if before.is_none() {
            // A new object that cannot be read is served without the unreadable field.
            self.readable.insert(id.clone(), object.clone());
            self.count(&id, None, Some(&object));
        }
        let changes = self.changes_of(&id);
        self.versions.insert(self.version, Written { id, changes, is_unreadable: object.is_unreadable });
        json
    }

    pub fn delete(&mut self, id: &Id) -> bool {
        let before = self.readable.remove(id);
        self.count(id, before.as_ref(), None);
        self.objects.remove(id).is_some()
    }

    /// Sets the keys of a Secret, or deletes it.
    pub fn set_secret(&mut self, namespace: &str, name: &str, data: Option<BTreeMap<String, u32>>) {
        for (id, object) in &self.objects {
            if object.namespace == namespace && object.secret.as_ref().is_some_and(|(secret, _)| secret == name) {
                *self.rotations.entry(id.clone()).or_default() += 1;
            }
        }
        let key = (namespace.to_owned(), name.to_owned());
        self.version += 1;
        if let Some(data) = data {
            self.secret_versions.insert(key.clone(), self.version.to_string());
            self.secrets.insert(key, data);
        } else {
            self.secret_versions.remove(&key);
            self.secrets.remove(&key);
        }
    }

    /// The changes of one object so far, by application.
    pub fn changes_of(&self, id: &Id) -> Changes {
        let of_app = |app: &&'static str| self.changes.get(&(id.clone(), *app)).copied();
        self.apps.iter().filter_map(|app| Some((*app, of_app(app)?))).collect()
    }

    fn count(&mut self, id: &Id, before: Option<&Stored>, after: Option<&Stored>) {
        let visible = |object: Option<&Stored>, app: &str| {
            object.filter(|object| object.is_for(app)).map(Stored::without_metadata)
        };
        for app in &self.apps {
            if visible(before, app) != visible(after, app) {
                *self.changes.entry((id.clone(), *app)).or_default() += 1;
            }
        }
    }
}
