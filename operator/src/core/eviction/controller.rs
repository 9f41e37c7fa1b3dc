//! Inspects the controller of a pod, such as its ReplicaSet, to predict what would replace the pod after an eviction.
//! Anything that would make the eviction harmful or useless is a [`Hazard`]
//! (docs/internals/operator.md#exemptions-from-eviction).

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use literals::pod::controller_of;
use rules::hazard::{Hazard, opts_out};
use rules::sidecar::pod::SIDECAR_NAME;
use serde::Deserialize;
use serde_json::Value;

/// A ReplicaSet, ReplicationController, StatefulSet, DaemonSet or Deployment.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Controller {
    pub metadata: ObjectMeta,
    spec: Value,
    status: Value,
}

/// Whether the owner is of a kind that can be read as a [`Controller`].
pub fn is_known(owner: &OwnerReference) -> bool {
    matches!(
        (owner.api_version.as_str(), owner.kind.as_str()),
        ("apps/v1", "ReplicaSet" | "StatefulSet" | "DaemonSet" | "Deployment") | ("v1", "ReplicationController")
    )
}

pub fn is_job(owner: &OwnerReference) -> bool {
    owner.api_version == "batch/v1" && owner.kind == "Job"
}

impl Controller {
    /// The desired number of pods.
    pub fn wanted(&self) -> usize {
        let wanted = self.spec["replicas"].as_u64().or(self.status["desiredNumberScheduled"].as_u64());
        wanted.and_then(|wanted| wanted.try_into().ok()).unwrap_or_default()
    }

    pub fn has_ready_pod(&self) -> bool {
        self.status["readyReplicas"].as_u64() > Some(0)
    }

    /// Whether this is a StatefulSet that starts its pods one after another.
    pub fn is_ordered(&self) -> bool {
        self.spec["podManagementPolicy"] == "OrderedReady"
    }

    /// The controller's `matchLabels` as a label selector. `matchExpressions` are ignored, so it may also select pods
    /// of others.
    pub fn selector(&self) -> String {
        let labels = self.spec["selector"]["matchLabels"].as_object().into_iter().flatten();
        labels.filter_map(|(key, value)| Some(format!("{key}={}", value.as_str()?))).collect::<Vec<_>>().join(",")
    }

    /// The hazards of evicting `pod` that follow from this controller.
    ///
    /// `workload` is the Deployment that owns this controller, or else the controller itself. The annotation for opting
    /// out is read from `workload`, because a ReplicaSet keeps annotations that were removed from its Deployment.
    pub fn hazards(&self, pod: &Pod, workload: &Self) -> impl Iterator<Item = Hazard> {
        let template = &self.spec["template"]["spec"];
        let mut containers =
            ["containers", "initContainers"].iter().filter_map(|list| template[list].as_array()).flatten();
        let hazards = [
            opts_out(&workload.metadata).then_some(Hazard::OptedOut),
            self.metadata.deletion_timestamp.as_ref().map(|_| Hazard::BarePod),
            self.has_other_template_for(pod).then_some(Hazard::HeldBack),
            containers.any(|container| container["name"] == SIDECAR_NAME).then_some(Hazard::NotInjected),
            workload.metadata.owner_references.iter().flatten().next().map(|owner| Hazard::Owned(owner.kind.clone())),
        ];
        hazards.into_iter().flatten()
    }

    /// Whether the pod's replacement would be created from another template than the pod was. Only StatefulSets and
    /// DaemonSets are checked. A Deployment has a ReplicaSet for each template, so even a paused one replaces a pod by
    /// an equal one.
    fn has_other_template_for(&self, pod: &Pod) -> bool {
        let label = |key: &str| pod.metadata.labels.as_ref()?.get(key).map(String::as_str);
        let number = |field: &str| self.status[field].as_i64();
        let is_observed = number("observedGeneration") >= self.metadata.generation;
        match controller_of(&pod.metadata).map(|owner| owner.kind.as_str()) {
            Some("StatefulSet") => {
                let ordinal = pod.metadata.name.as_ref().and_then(|name| name.rsplit('-').next()?.parse::<i64>().ok());
                let kept =
                    [&self.spec["ordinals"]["start"], &self.spec["updateStrategy"]["rollingUpdate"]["partition"]];
                let is_kept = ordinal.is_some_and(|it| it < kept.into_iter().filter_map(Value::as_i64).sum());
                let revision = self.status[if is_kept { "currentRevision" } else { "updateRevision" }].as_str();
                !is_observed || revision != label("controller-revision-hash")
            }
            Some("DaemonSet") => {
                let annotations = self.metadata.annotations.as_ref();
                let newest = annotations.and_then(|all| all.get("deprecated.daemonset.template.generation"));
                // The generation alone is not enough: a template that was changed and changed back has a new one,
                // although all pods are up to date.
                let are_all_new = is_observed && number("updatedNumberScheduled") >= number("currentNumberScheduled");
                !are_all_new && newest.is_none_or(|newest| label("pod-template-generation") != Some(newest))
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn hazards(kind: &str, controller: Value) -> Vec<Hazard> {
        let labels = json!({"controller-revision-hash": "old", "pod-template-generation": "1"});
        let pod = json!({"metadata": {"name": "a-1", "labels": labels, "ownerReferences": [{"kind": kind, "controller": true}]}});
        let controller: Controller = from_value(controller).unwrap();
        controller.hazards(&from_value(pod).unwrap(), &controller).collect()
    }

    #[test]
    fn a_pod_is_held_back_if_its_successor_would_have_another_template() {
        let set = |update: &str, partition: u8, generation: u8| {
            let status = json!({"currentRevision": "old", "updateRevision": update, "observedGeneration": 1});
            let spec = json!({"updateStrategy": {"rollingUpdate": {"partition": partition}}});
            let set = json!({"metadata": {"generation": generation}, "spec": spec, "status": status});
            hazards("StatefulSet", set) == [Hazard::HeldBack]
        };
        assert_eq!(
            [set("old", 0, 1), set("new", 2, 1), set("new", 1, 1), set("old", 0, 2)],
            [false, false, true, true]
        );
        let daemons = |generation: &str, updated: u8| {
            let metadata = json!({"annotations": {"deprecated.daemonset.template.generation": generation}});
            let status = json!({"currentNumberScheduled": 2, "updatedNumberScheduled": updated});
            hazards("DaemonSet", json!({"metadata": metadata, "status": status})) == [Hazard::HeldBack]
        };
        assert_eq!([daemons("1", 1), daemons("3", 2), daemons("2", 1)], [false, false, true]);
    }

    #[test]
    fn a_sidecar_in_the_template_and_an_owner_are_hazards() {
        let spec = json!({"template": {"spec": {"initContainers": [{"name": "daprd"}]}}});
        let set = json!({"metadata": {"ownerReferences": [{"kind": "Rollout"}]}, "spec": spec});
        assert_eq!(hazards("ReplicaSet", set), [Hazard::NotInjected, Hazard::Owned("Rollout".into())]);
    }
}
