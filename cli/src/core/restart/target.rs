//! Groups pods by the workload that owns them, for the command `restart`. It also decides whether restarting a workload
//! is unsafe, and builds the pod for the dry run that previews its new sidecar.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use literals::pod::controller_of;
use rules::hazard::{Hazard, opts_out};
use rules::sidecar::annotations::IMAGE;
use serde::Serialize;
use serde_json::{Value, json};

use super::controller::Controller;
use super::sidecar::{Sidecar, container};
use crate::core::facts::object::typed;
use crate::core::facts::pod::SIDECAR;
use crate::core::output::words::items;

/// The label that the injector puts on each pod to which it has added a sidecar.
const INJECTED: &str = "dapr.io/sidecar-injected";
const APP_ID: &str = "dapr.io/app-id";
/// The annotation that makes the injector add a sidecar in a dry run, whichever user sends it.
const PREVIEW: &str = "sidecar-injector.dapr.io/preview";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Name {
    pub namespace: String,
    /// The workload's kind. Outside of Kubernetes' own workload API groups it includes the group, as in
    /// `Rollout.argoproj.io`.
    pub kind: String,
    #[serde(rename = "name")]
    pub object: String,
}

/// A candidate for a restart: a workload with its pods, or a single pod that has no owner.
#[derive(Clone, Debug)]
pub struct Target {
    pub name: Name,
    /// The workload's pods, without those that have terminated or are being deleted.
    pub pods: Vec<Pod>,
    /// The state of the Deployment, StatefulSet or DaemonSet. `None` for other kinds, and until it has been read.
    pub controller: Option<Controller>,
}

impl Name {
    /// The kind and the name, as in "Deployment/cart".
    pub fn title(&self) -> String {
        format!("{}/{}", self.kind, self.object)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}/{}", self.kind, self.namespace, self.object)
    }
}

fn kind_of(owner: &OwnerReference) -> String {
    match owner.api_version.split_once('/') {
        None | Some(("apps" | "batch", _)) => owner.kind.clone(),
        Some((group, _)) => format!("{}.{group}", owner.kind),
    }
}

fn is_alive(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    pod.metadata.deletion_timestamp.is_none() && !matches!(phase, Some("Succeeded" | "Failed"))
}

fn label<'a>(pod: &'a Pod, key: &str) -> Option<&'a str> {
    pod.metadata.labels.as_ref()?.get(key).map(String::as_str)
}

fn app_id(pod: &Pod) -> Option<&str> {
    label(pod, APP_ID).or_else(|| pod.metadata.annotations.as_ref()?.get(APP_ID).map(String::as_str))
}

impl Target {
    /// Groups pods by their workload, sorted by name. `replica_sets` leads from a pod's ReplicaSet to its Deployment.
    /// The field `controller` of each result is not filled in yet.
    pub fn all(pods: Vec<Pod>, replica_sets: &[ObjectMeta]) -> Vec<Self> {
        let above: HashMap<_, _> =
            replica_sets.iter().filter_map(|set| Some((set.uid.as_ref()?, controller_of(set)?))).collect();
        let mut groups = BTreeMap::<Name, Vec<Pod>>::new();
        for pod in pods.into_iter().filter(is_alive) {
            let owner = controller_of(&pod.metadata).map(|owner| above.get(&owner.uid).copied().unwrap_or(owner));
            let own = || ("Pod".into(), pod.metadata.name.clone().unwrap_or_default());
            let (kind, object) = owner.map_or_else(own, |owner| (kind_of(owner), owner.name.clone()));
            let namespace = pod.metadata.namespace.clone().unwrap_or_default();
            groups.entry(Name { namespace, kind, object }).or_default().push(pod);
        }
        groups.into_iter().map(|(name, pods)| Self { name, pods, controller: None }).collect()
    }

    pub fn sidecars(&self) -> impl Iterator<Item = Sidecar> {
        self.pods.iter().filter_map(Sidecar::of)
    }

    /// The app IDs of the pods. There can be several, because each pod of a StatefulSet may be an app of its own.
    pub fn app_ids(&self) -> BTreeSet<&str> {
        self.pods.iter().filter_map(app_id).collect()
    }

    /// Why the workload must not be restarted, if there is such a reason.
    pub fn hazard(&self) -> Option<Hazard> {
        let spec = self.controller.as_ref().and_then(|controller| typed(&controller.template["spec"]));
        let has_own = spec.as_ref().and_then(container).is_some();
        if has_own || self.pods.iter().all(|pod| label(pod, INJECTED).is_none()) {
            return Some(Hazard::NotInjected);
        }
        if self.pods.iter().any(|pod| opts_out(&pod.metadata)) {
            return Some(Hazard::OptedOut);
        }
        match (&self.controller, self.name.kind.as_str()) {
            (None, "Pod") => Some(Hazard::BarePod),
            (None, "Job") => Some(Hazard::Job),
            (None, kind) => Some(Hazard::Owned(kind.into())),
            (Some(it), _) if it.annotation(IMAGE.key).is_some_and(|image| !image.is_empty()) => Some(Hazard::Pinned),
            (Some(controller), _) => controller.hazard.clone(),
        }
    }
}

/// Reconstructs the template of a running pod, by removing its sidecar and its node.
pub fn template_of(mut pod: Value) -> Value {
    let spec = &mut pod["spec"];
    for list in ["containers", "initContainers"] {
        spec[list] = items(&spec[list]).iter().filter(|container| container["name"] != SIDECAR).cloned().collect();
    }
    (spec["nodeName"], spec["ephemeralContainers"]) = (Value::Null, Value::Null);
    pod
}

/// Builds the pod for the dry run that shows which sidecar a new pod of this template would get.
pub fn preview(template: &Value) -> Value {
    let (metadata, spec) = (&template["metadata"], &template["spec"]);
    // Use a made-up name. The name of an existing pod is rejected even in a dry run, and without any name the pod of a
    // StatefulSet may have no app ID.
    let mut metadata =
        json!({"name": "dapr-restart-preview", "labels": metadata["labels"], "annotations": metadata["annotations"]});
    metadata["annotations"][PREVIEW] = "true".into();
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
}
