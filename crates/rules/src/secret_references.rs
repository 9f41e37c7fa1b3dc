//! Finds the Secrets and the secret store that an object refers to.

use literals::names::is_subdomain;
use serde_json::Value;

use crate::app_workload::AppWorkload;
use crate::json::{entries, items, text};
use crate::kind::Kind;
use crate::object::Object;
use crate::sidecar::annotations::{API_TOKEN_SECRET, APP_TOKEN_SECRET, ENV_FROM_SECRET};
use crate::sidecar::env_list;
use crate::usage::Usage;

/// Name of the built-in secret store. The operator resolves references to it from Kubernetes Secrets.
pub const BUILT_IN_STORE: &str = "kubernetes";

/// A reference to one key of a Kubernetes Secret.
pub struct Reference<'a> {
    /// The `secretKeyRef` or the annotation that contains the reference.
    pub(crate) at: &'a Value,
    pub name: &'a str,
    pub(crate) key: &'a str,
}

/// The object's references to Kubernetes Secrets: each `secretKeyRef` of a resource that uses the built-in store, or
/// the Secrets that a workload's annotations name for its sidecar. A self-hosted resource has none.
pub fn kubernetes_references(object: &Object) -> Vec<Reference<'_>> {
    if !object.kind().is_dapr() {
        return AppWorkload::of(object, None).map(of_sidecar).unwrap_or_default();
    }
    let is_elsewhere =
        other_store(object).is_some() || has_misplaced_store(object) || object.usage() == Usage::SelfHosted;
    let references = if is_elsewhere { Vec::new() } else { fields(object.spec(), "secretKeyRef") };
    let named = references.into_iter().filter(|at| !text(&at["name"]).is_empty());
    named.map(of_resource).collect()
}

/// Reads a `secretKeyRef`. If it has no `key`, the key is the name of the Secret.
fn of_resource(at: &Value) -> Reference<'_> {
    let (name, key) = (text(&at["name"]), text(&at["key"]));
    Reference { at, name, key: if key.is_empty() { name } else { key } }
}

fn of_sidecar(workload: AppWorkload<'_>) -> Vec<Reference<'_>> {
    let tokens = [&API_TOKEN_SECRET, &APP_TOKEN_SECRET].map(|annotation| workload.annotation(annotation));
    let tokens = tokens.map(|at| Reference { at, name: text(at), key: "token" });
    let at = workload.annotation(&ENV_FROM_SECRET);
    let sources = env_list::entries(text(at)).into_iter().filter_map(|entry| env_list::secret_source(entry.value));
    let variables = sources.map(|source| Reference { at, name: source.secret, key: source.key });
    // Invalid names are left out, because the checks of annotations already report them.
    tokens.into_iter().chain(variables).filter(|reference| is_subdomain(reference.name)).collect()
}

/// All fields called `name` at any depth. Fields called `value` are not searched, because they hold arbitrary user
/// data.
pub(crate) fn fields<'a>(value: &'a Value, name: &str) -> Vec<&'a Value> {
    let (mut found, mut open) = (Vec::new(), vec![value]);
    while let Some(value) = open.pop() {
        open.extend(items(value).iter().rev());
        for (key, child) in entries(value).filter(|(key, _)| *key != "value") {
            if key == name { &mut found } else { &mut open }.push(child);
        }
    }
    found
}

/// The field that names the secret store for the object's references. `None` if the object uses the built-in store.
pub(crate) fn other_store(object: &Object) -> Option<&Value> {
    let store = match object.kind() {
        Kind::McpServer => fields(object.spec(), "secretStore").pop()?,
        _ => &object.json()["auth"]["secretStore"],
    };
    Some(store).filter(|store| !matches!(text(store), "" | BUILT_IN_STORE))
}

/// Whether a Component names its secret store in a wrong field, such as `spec.auth` instead of `auth`. That field is
/// reported as unknown, and the Component's references are not checked against Kubernetes Secrets, for which they are
/// not meant.
pub(crate) fn has_misplaced_store(object: &Object) -> bool {
    let (json, spec) = (object.json(), object.spec());
    let misspelt = entries(&json["auth"]).filter(|(name, _)| *name != "secretStore").map(|(_, store)| store);
    let mut stores = misspelt.chain([&spec["auth"]["secretStore"], &spec["secretStore"], &json["secretStore"]]);
    object.kind() == Kind::Component && stores.any(|store| !matches!(text(store), "" | BUILT_IN_STORE))
}

/// The field that names the secret store which the sidecar must load before this object. `None` if the object uses the
/// built-in store, or has no `secretKeyRef`.
pub fn needed_store(object: &Object) -> Option<&Value> {
    other_store(object).filter(|_| !fields(object.spec(), "secretKeyRef").is_empty())
}

impl Object {
    /// Whether the object makes sense only in a cluster, because it is not a Dapr resource, or refers to a Kubernetes
    /// Secret.
    pub fn needs_cluster(&self) -> bool {
        !self.kind().is_dapr() || !kubernetes_references(self).is_empty()
    }
}
