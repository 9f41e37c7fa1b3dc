//! Builds the headless Service `<app id>-dapr` of a Dapr-enabled workload.
//!
//! The Service follows from the workload's identity and selector, the metadata of its pod template, and whether mTLS is
//! on. [`set_owned_fields`] changes only the fields that the operator owns, so labels, annotations and fields that
//! others have added stay. Further ports and owner references do not, because the operator owns those lists. What
//! upstream's operator wrote counts as this operator's own.

pub mod owners;
pub mod pacing;

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use literals::{is_truthy, names};
use serde_json::{Map, Value, json};

use super::eviction::label_selector;

const METRICS_PORT: i32 = 9090;
const GRPC_PORT: i32 = 50001;
const INTERNAL_GRPC_PORT: i32 = 50002;
const HTTP_PORT: i32 = 3500;
pub const NAME_SUFFIX: &str = "-dapr";

/// The label that the operator sets to `true` on each Service that it manages.
pub const LABEL: &str = "dapr.io/enabled";
/// Annotation of the Service that lists the keys which the operator has copied from `dapr.io/sidecar-svc-annotations`,
/// so that it can remove them later.
const CUSTOM_KEYS: &str = "dapr.io/sidecar-svc-annotation-keys";
/// Annotations of the Service that the operator always owns. Upstream's operator writes them too.
const FIXED_KEYS: [&str; 5] =
    ["dapr.io/app-id", "prometheus.io/path", "prometheus.io/port", "prometheus.io/probe", "prometheus.io/scrape"];
/// Annotations of the pod template that influence the Service.
pub const TEMPLATE_KEYS: [&str; 7] = [
    "dapr.io/app-id",
    "dapr.io/enable-metrics",
    "dapr.io/enabled",
    "dapr.io/grpc-port",
    "dapr.io/internal-grpc-port",
    "dapr.io/metrics-port",
    "dapr.io/sidecar-svc-annotations",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WorkloadKind {
    Deployment,
    StatefulSet,
    Rollout,
}

impl WorkloadKind {
    pub const fn group(self) -> &'static str {
        match self {
            Self::Deployment | Self::StatefulSet => "apps",
            Self::Rollout => "argoproj.io",
        }
    }

    pub const fn version(self) -> &'static str {
        match self {
            Self::Deployment | Self::StatefulSet => "v1",
            Self::Rollout => "v1alpha1",
        }
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Deployment => "Deployment",
            Self::StatefulSet => "StatefulSet",
            Self::Rollout => "Rollout",
        }
    }

    /// Group and version, as in `apps/v1`.
    pub fn api_version(self) -> String {
        format!("{}/{}", self.group(), self.version())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WorkloadKey {
    pub kind: WorkloadKind,
    pub namespace: String,
    pub name: String,
}

impl std::fmt::Display for WorkloadKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.kind.name(), self.name)
    }
}

/// The part of a Deployment, StatefulSet or Rollout that influences its Service.
#[derive(Debug, Clone, PartialEq)]
pub struct Workload {
    pub key: WorkloadKey,
    pub uid: String,
    /// When the workload was created, as Unix time in seconds.
    pub created: i64,
    pub is_deleted: bool,
    pub replicas: i64,
    pub selector: LabelSelector,
    /// Labels of the pod template.
    pub labels: BTreeMap<String, String>,
    /// The [`TEMPLATE_KEYS`] among the annotations of the pod template.
    pub annotations: BTreeMap<String, String>,
}

/// Whether sidecars use mutual TLS among each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mtls {
    On,
    Off,
}

/// Why a Dapr-enabled workload gets no Service.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoService {
    #[error("value for the dapr.io/app-id annotation is empty")]
    NoAppId,
    #[error(
        "invalid app id {app_id:?} in annotation dapr.io/app-id: {app_id}-dapr must be at most 63 lower-case letters, digits and '-', with a letter or digit at both ends"
    )]
    AppId { app_id: String },
    #[error(
        "spec.selector cannot be the selector of a Service, which knows only equality of labels: with matchExpressions other than In with one value, the labels of spec.template must satisfy it and not be empty"
    )]
    Selector,
}

/// A workload's request for a Service: its app id, and the labels that select its pods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The app id, checked to give a valid name of a Service.
    pub app_id: String,
    pub selector: BTreeMap<String, String>,
}

/// The Service that the workload asks for. `None` if Dapr is not enabled on the workload, or it is being deleted.
pub fn claim(workload: &Workload) -> Result<Option<Claim>, NoService> {
    if workload.is_deleted || !is_truthy(annotation(workload, "dapr.io/enabled")) {
        return Ok(None);
    }
    let app_id = annotation(workload, "dapr.io/app-id").to_owned();
    if app_id.is_empty() {
        return Err(NoService::NoAppId);
    }
    if !is_app_id(&app_id) {
        return Err(NoService::AppId { app_id });
    }
    let selector = selector(&workload.selector, &workload.labels)?;
    Ok(Some(Claim { app_id, selector }))
}

/// Whether `<app id>-dapr` is a valid name of a Service.
pub fn is_app_id(app_id: &str) -> bool {
    names::is_label(&service_name(app_id))
}

pub fn service_name(app_id: &str) -> String {
    format!("{app_id}{NAME_SUFFIX}")
}

pub fn app_id_of(service: &str) -> Option<&str> {
    service.strip_suffix(NAME_SUFFIX)
}

/// Translates the selector of a workload into that of a Service, which knows only equality.
///
/// `matchLabels` and `In` with one value translate directly. With any other expression, the Service selects by labels
/// of the pod template, which must satisfy the selector. It uses those whose keys the selector names, or all of them if
/// there are no such labels. The Service then misses pods of an older template with other values.
fn selector(
    selector: &LabelSelector,
    template: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, NoService> {
    let mut equal = selector.match_labels.clone().unwrap_or_default();
    let mut others = Vec::new();
    for requirement in selector.match_expressions.iter().flatten() {
        match (requirement.operator.as_str(), requirement.values.as_deref()) {
            ("In", Some([value])) => {
                equal.insert(requirement.key.clone(), value.clone());
            }
            _ => others.push(requirement),
        }
    }
    if others.is_empty() && !equal.is_empty() {
        return Ok(equal);
    }
    let named: BTreeSet<&String> = equal.keys().chain(others.iter().map(|requirement| &requirement.key)).collect();
    let mut chosen = template.clone();
    chosen.retain(|key, _| named.contains(key));
    if chosen.is_empty() {
        chosen.clone_from(template);
    }
    if label_selector::matches(template, selector) && !chosen.is_empty() {
        Ok(chosen)
    } else {
        Err(NoService::Selector)
    }
}

pub fn new_service(workload: &Workload, claim: &Claim, mtls: Mtls) -> Value {
    let mut service = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": { "name": service_name(&claim.app_id), "namespace": workload.key.namespace },
        "spec": {},
    });
    set_owned_fields(&mut service, workload, claim, mtls);
    service
}

/// Sets the fields of `service` that the operator owns. A Service that is already correct is left unchanged, so the
/// caller can compare before and after to see whether a write is needed.
pub fn set_owned_fields(service: &mut Value, workload: &Workload, claim: &Claim, mtls: Mtls) {
    let port = |key: &str, default: i32| annotation(workload, key).parse().unwrap_or(default);
    let metrics_port = port("dapr.io/metrics-port", METRICS_PORT);
    let service = object(service);
    let metadata = child(service, "metadata");
    child(metadata, "labels").insert(LABEL.to_owned(), json!("true"));
    annotate(child(metadata, "annotations"), wanted_annotations(workload, &claim.app_id, metrics_port));
    metadata.insert("ownerReferences".to_owned(), json!([owner(workload)]));

    let spec = child(service, "spec");
    spec.insert("clusterIP".to_owned(), json!("None"));
    spec.insert("selector".to_owned(), json!(claim.selector));
    if spec.get("type").is_some_and(|kind| kind != "ClusterIP") {
        spec.insert("type".to_owned(), json!("ClusterIP"));
        spec.shift_remove("externalName");
    }
    let grpc = port("dapr.io/grpc-port", GRPC_PORT);
    let internal = port("dapr.io/internal-grpc-port", INTERNAL_GRPC_PORT);
    let wanted = [
        ("dapr-http", "http", 80, HTTP_PORT),
        ("dapr-grpc", "grpc", grpc, grpc),
        ("dapr-internal", if mtls == Mtls::On { "tls" } else { "grpc" }, internal, internal),
        ("dapr-metrics", "http", metrics_port, metrics_port),
    ];
    let present = spec.get("ports").and_then(Value::as_array).cloned().unwrap_or_default();
    let ports = wanted.map(|(name, protocol, port, target)| {
        // Other fields of the port stay.
        let mut entry = present.iter().find(|entry| entry["name"] == name).cloned().unwrap_or_default();
        let ours =
            json!({ "name": name, "protocol": "TCP", "appProtocol": protocol, "port": port, "targetPort": target });
        object(&mut entry).extend(ours.as_object().cloned().unwrap_or_default());
        entry
    });
    spec.insert("ports".to_owned(), json!(ports));
}

/// Adds the `wanted` annotations to the `present` ones, and removes those that the operator wrote earlier and no longer
/// wants.
fn annotate(present: &mut Map<String, Value>, mut wanted: BTreeMap<String, String>) {
    let custom: Vec<&str> = wanted.keys().map(String::as_str).filter(|key| !FIXED_KEYS.contains(key)).collect();
    if !custom.is_empty() {
        wanted.insert(CUSTOM_KEYS.to_owned(), custom.join(","));
    }
    let written = present.get(CUSTOM_KEYS).and_then(Value::as_str).unwrap_or_default().to_owned();
    for key in written.split(',').chain(FIXED_KEYS).chain([CUSTOM_KEYS]) {
        if !wanted.contains_key(key) {
            present.shift_remove(key);
        }
    }
    present.extend(wanted.into_iter().map(|(key, value)| (key, json!(value))));
}

fn wanted_annotations(workload: &Workload, app_id: &str, metrics_port: i32) -> BTreeMap<String, String> {
    let mut annotations = BTreeMap::from([("dapr.io/app-id".to_owned(), app_id.to_owned())]);
    let metrics = annotation(workload, "dapr.io/enable-metrics");
    if metrics.is_empty() || is_truthy(metrics) {
        let port = metrics_port.to_string();
        for (key, value) in [("probe", "true"), ("scrape", "true"), ("port", &port), ("path", "/")] {
            annotations.insert(format!("prometheus.io/{key}"), value.to_owned());
        }
    }
    for pair in annotation(workload, "dapr.io/sidecar-svc-annotations").split(',') {
        let Some((key, value)) = pair.trim().split_once('=') else {
            continue;
        };
        let key = key.trim();
        if !key.is_empty() && key != CUSTOM_KEYS {
            annotations.entry(key.to_owned()).or_insert_with(|| value.trim().to_owned());
        }
    }
    annotations
}

fn owner(workload: &Workload) -> Value {
    json!({
        "apiVersion": workload.key.kind.api_version(),
        "kind": workload.key.kind.name(),
        "name": workload.key.name,
        "uid": workload.uid,
        "controller": true,
        "blockOwnerDeletion": true,
    })
}

fn annotation<'a>(workload: &'a Workload, key: &str) -> &'a str {
    workload.annotations.get(key).map(String::as_str).unwrap_or_default()
}

/// The JSON object under `key` in `parent`, which is created if necessary.
fn child<'a>(parent: &'a mut Map<String, Value>, key: &str) -> &'a mut Map<String, Value> {
    object(parent.entry(key).or_insert(Value::Null))
}

/// Returns `value` as a JSON object. A value of any other type is first replaced by an empty object.
fn object(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = json!({});
    }
    value.as_object_mut().expect("it was made an object above")
}

#[cfg(test)]
mod tests;
