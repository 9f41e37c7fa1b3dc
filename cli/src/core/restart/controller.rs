//! A common view of Deployments, StatefulSets and DaemonSets for the command `restart`: their pod template, the
//! progress of their rollout, and whether restarting them is unsafe.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, PodTemplateSpec, Volume};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use rules::hazard::{Hazard, opts_out};

/// The annotation of a pod template with which kubectl and this plugin restart a workload.
pub const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// A second annotation of the pod template that only this plugin sets. For 24 hours after this plugin has restarted a
/// workload, its lack of pods can block the restarts of other workloads. A tenant's own restart of a broken app must
/// not have that effect.
pub const RESTARTED_BY_PLUGIN: &str = "kubectl-dapr/restartedAt";

#[derive(Clone, Debug)]
pub struct Controller {
    pub template: PodTemplateSpec,
    /// Why restarting the workload is unsafe or would have no effect, if there is such a reason.
    pub hazard: Option<Hazard>,
    /// Whether all pods of the workload have its current template.
    pub is_updated: bool,
    /// Whether the workload has as many available pods as it asks for.
    pub is_available: bool,
}

/// The hazard in a workload's metadata: it has opted out of restarts by an annotation, or another object owns it.
fn owner(metadata: &ObjectMeta) -> Option<Hazard> {
    if opts_out(metadata) {
        return Some(Hazard::OptedOut);
    }
    metadata.owner_references.iter().flatten().next().map(|owner| Hazard::Owned(owner.kind.clone()))
}

/// Converts a field such as `maxUnavailable` into a number of pods, using `default` if it is unset. A percentage refers
/// to `of` replicas, and is rounded up or down as `rounds_up` says.
fn pods(field: Option<IntOrString>, default: &str, of: i32, rounds_up: bool) -> i64 {
    match field.unwrap_or_else(|| IntOrString::String(default.into())) {
        IntOrString::Int(pods) => pods.into(),
        IntOrString::String(text) => match text.strip_suffix('%') {
            Some(share) => (share.parse::<i64>().unwrap_or(0) * i64::from(of) + if rounds_up { 99 } else { 0 }) / 100,
            None => text.parse().unwrap_or(0),
        },
    }
}

/// Returns a hazard if a rolling update may stop all `wanted` pods at once. If the strategy allows neither a surge nor
/// an unavailable pod, Kubernetes still stops one pod.
fn stops_all(surge: i64, unavailable: i64, wanted: i32) -> Option<Hazard> {
    (wanted > 0 && unavailable.max((surge == 0).into()) >= wanted.into()).then_some(Hazard::AllUnavailable)
}

impl Controller {
    /// Whether this plugin has restarted the workload within the last 24 hours, and the workload lacks available pods
    /// now.
    pub fn is_down_since_restart(&self, now: Timestamp) -> bool {
        let annotations = self.template.metadata.as_ref().and_then(|metadata| metadata.annotations.as_ref());
        let restarted = annotations.and_then(|all| all.get(RESTARTED_BY_PLUGIN)?.parse::<Timestamp>().ok());
        !self.is_available && restarted.is_some_and(|at| now.duration_since(at) < SignedDuration::from_hours(24))
    }
}

impl From<Deployment> for Controller {
    fn from(Deployment { metadata, spec, status }: Deployment) -> Self {
        let (spec, status) = (spec.unwrap_or_default(), status.unwrap_or_default());
        let (wanted, strategy) = (spec.replicas.unwrap_or(1), spec.strategy.unwrap_or_default());
        let update = strategy.rolling_update.unwrap_or_default();
        let (surge, unavailable) =
            (pods(update.max_surge, "25%", wanted, true), pods(update.max_unavailable, "25%", wanted, false));
        let hazard = match strategy.type_.as_deref() {
            _ if spec.paused == Some(true) => Some(Hazard::Paused),
            Some("Recreate") => Some(Hazard::Recreate),
            _ => stops_all(surge, unavailable, wanted),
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
        let update = strategy.rolling_update.unwrap_or_default();
        let hazard = match update.partition {
            _ if strategy.type_.as_deref() == Some("OnDelete") => Some(Hazard::OnDelete),
            Some(1..) => Some(Hazard::Partitioned),
            _ if wanted == 1 => Some(Hazard::OneReplica),
            _ => stops_all(0, pods(update.max_unavailable, "1", wanted, true), wanted),
        };
        // Add a volume for each claim template, as the StatefulSet controller does for each pod. Without them, a pod
        // that mounts these volumes would be invalid in the dry run.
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
        let (wanted, strategy) = (status.desired_number_scheduled, spec.update_strategy.unwrap_or_default());
        let update = strategy.rolling_update.unwrap_or_default();
        let hazard = match strategy.type_.as_deref() {
            Some("OnDelete") => Some(Hazard::OnDelete),
            _ => stops_all(
                pods(update.max_surge, "0", wanted, true),
                pods(update.max_unavailable, "1", wanted, true),
                wanted,
            ),
        };
        Self {
            template: spec.template,
            hazard: owner(&metadata).or(hazard),
            is_updated: status.observed_generation >= metadata.generation
                && status.updated_number_scheduled.unwrap_or_default() >= wanted,
            is_available: status.number_available.unwrap_or_default() >= wanted,
        }
    }
}
