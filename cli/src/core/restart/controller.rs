//! The workloads that replace their pods one by one when their template changes.

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, PodTemplateSpec, Volume};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::hazard::Hazard;

#[derive(Clone, Debug)]
pub struct Controller {
    pub template: PodTemplateSpec,
    pub hazard: Option<Hazard>,
    /// Whether all its pods are of the present template.
    pub is_updated: bool,
    /// Whether it has as many available pods as it wants.
    pub is_available: bool,
}

fn owner(metadata: &ObjectMeta) -> Option<Hazard> {
    metadata.owner_references.iter().flatten().next().map(|owner| Hazard::Owned(owner.kind.clone()))
}

impl From<Deployment> for Controller {
    fn from(Deployment { metadata, spec, status }: Deployment) -> Self {
        let (spec, status) = (spec.unwrap_or_default(), status.unwrap_or_default());
        let (wanted, strategy) = (spec.replicas.unwrap_or(1), spec.strategy.unwrap_or_default());
        let hazard = match strategy.rolling_update.and_then(|update| update.max_unavailable) {
            _ if spec.paused == Some(true) => Some(Hazard::Paused),
            _ if strategy.type_.as_deref() == Some("Recreate") => Some(Hazard::Recreate),
            Some(IntOrString::Int(most)) if most >= wanted => Some(Hazard::AllUnavailable),
            Some(IntOrString::String(most)) if most == "100%" => Some(Hazard::AllUnavailable),
            _ => None,
        };
        let updated = status.updated_replicas.unwrap_or_default();
        Self {
            template: spec.template,
            hazard: owner(&metadata).or(hazard),
            is_updated: status.observed_generation >= metadata.generation
                && updated >= wanted.max(status.replicas.unwrap_or_default()),
            is_available: status.available_replicas.unwrap_or_default() >= wanted,
        }
    }
}

impl From<StatefulSet> for Controller {
    fn from(StatefulSet { metadata, spec, status }: StatefulSet) -> Self {
        let (mut spec, status) = (spec.unwrap_or_default(), status.unwrap_or_default());
        let (wanted, strategy) = (spec.replicas.unwrap_or(1), spec.update_strategy.unwrap_or_default());
        let hazard = match strategy.rolling_update.and_then(|update| update.partition) {
            _ if strategy.type_.as_deref() == Some("OnDelete") => Some(Hazard::OnDelete),
            Some(1..) => Some(Hazard::Partitioned),
            _ => (wanted == 1).then_some(Hazard::OneReplica),
        };
        // The controller adds these volumes to each pod, and a pod that mounts them is invalid without them.
        let volumes = spec.template.spec.get_or_insert_default().volumes.get_or_insert_default();
        for name in spec.volume_claim_templates.into_iter().flatten().filter_map(|claim| claim.metadata.name) {
            let claim = PersistentVolumeClaimVolumeSource { claim_name: name.clone(), read_only: None };
            volumes.retain(|volume| volume.name != name);
            volumes.push(Volume { name, persistent_volume_claim: Some(claim), ..Volume::default() });
        }
        Self {
            template: spec.template,
            hazard: owner(&metadata).or(hazard),
            is_updated: status.observed_generation >= metadata.generation
                && status.updated_replicas.unwrap_or_default() >= wanted,
            is_available: status.available_replicas.unwrap_or_default() >= wanted,
        }
    }
}

impl From<DaemonSet> for Controller {
    fn from(DaemonSet { metadata, spec, status }: DaemonSet) -> Self {
        let (spec, status) = (spec.unwrap_or_default(), status.unwrap_or_default());
        let is_on_delete = spec.update_strategy.and_then(|strategy| strategy.type_).as_deref() == Some("OnDelete");
        let wanted = status.desired_number_scheduled;
        Self {
            template: spec.template,
            hazard: owner(&metadata).or(is_on_delete.then_some(Hazard::OnDelete)),
            is_updated: status.observed_generation >= metadata.generation
                && status.updated_number_scheduled.unwrap_or_default() >= wanted,
            is_available: status.number_available.unwrap_or_default() >= wanted,
        }
    }
}
