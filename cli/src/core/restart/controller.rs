//! A common view of Deployments, StatefulSets and DaemonSets for the command `restart`: their pod template, the
//! progress of their rollout, and whether restarting them is unsafe.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use rules::hazard::{Hazard, opts_out};
use serde_json::{Value, json};

use crate::core::facts::object::typed;
use crate::core::output::words::items;

/// The annotation of a pod template with which kubectl and this plugin restart a workload.
pub const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// A second annotation of the pod template that only this plugin sets. For 24 hours after this plugin has restarted a
/// workload, its lack of pods can block the restarts of other workloads. A tenant's own restart of a broken app must
/// not have that effect.
pub const RESTARTED_BY_PLUGIN: &str = "kubectl-dapr/restartedAt";

#[derive(Clone, Debug)]
pub struct Controller {
    /// The pod template as JSON. The Rust types would drop the fields of newer versions of Kubernetes, and the pod of
    /// the dry run could be invalid without them.
    pub template: Value,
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

/// Returns a hazard for every type of update strategy but `RollingUpdate`, which is the default.
fn not_rolling(strategy: Option<String>) -> Option<Hazard> {
    match strategy?.as_str() {
        "RollingUpdate" => None,
        "OnDelete" => Some(Hazard::OnDelete),
        "Recreate" => Some(Hazard::Recreate),
        other => Some(Hazard::UnknownStrategy(other.into())),
    }
}

/// The pod template of a workload. A StatefulSet's gets a volume for each claim template, as its pods do. Without them,
/// a pod that mounts these volumes would be invalid in the dry run.
fn template(spec: &Value) -> Value {
    let mut template = spec["template"].clone();
    for claim in items(&spec["volumeClaimTemplates"]) {
        let (name, volumes) = (&claim["metadata"]["name"], &mut template["spec"]["volumes"]);
        let claimed = json!({"name": name, "persistentVolumeClaim": {"claimName": name}});
        *volumes = items(volumes).iter().filter(|volume| volume["name"] != *name).cloned().chain([claimed]).collect();
    }
    template
}

impl Controller {
    /// Reads a Deployment, StatefulSet or DaemonSet. `None` if the object is not of this kind.
    pub fn of(kind: &str, object: &Value) -> Option<Self> {
        let template = template(&object["spec"]);
        match kind {
            "Deployment" => Some(Self::of_deployment(typed(object)?, template)),
            "StatefulSet" => Some(Self::of_stateful_set(typed(object)?, template)),
            "DaemonSet" => Some(Self::of_daemon_set(typed(object)?, template)),
            _ => None,
        }
    }

    /// The value of an annotation of the pod template.
    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.template["metadata"]["annotations"][key].as_str()
    }

    /// Whether this plugin has restarted the workload within the last 24 hours, and the workload lacks available pods
    /// now.
    pub fn is_down_since_restart(&self, now: Timestamp) -> bool {
        let restarted = self.annotation(RESTARTED_BY_PLUGIN).and_then(|at| at.parse::<Timestamp>().ok());
        !self.is_available && restarted.is_some_and(|at| now.duration_since(at) < SignedDuration::from_hours(24))
    }

    fn of_deployment(Deployment { metadata, spec, status }: Deployment, template: Value) -> Self {
        let (spec, status) = (spec.unwrap_or_default(), status.unwrap_or_default());
        let (wanted, strategy) = (spec.replicas.unwrap_or(1), spec.strategy.unwrap_or_default());
        let update = strategy.rolling_update.unwrap_or_default();
        let (surge, unavailable) =
            (pods(update.max_surge, "25%", wanted, true), pods(update.max_unavailable, "25%", wanted, false));
        let paused = (spec.paused == Some(true)).then_some(Hazard::Paused);
        let hazard = paused.or(not_rolling(strategy.type_)).or(stops_all(surge, unavailable, wanted));
        let updated = status.updated_replicas.unwrap_or_default();
        Self {
            template,
            hazard: owner(&metadata).or(hazard),
            is_updated: status.observed_generation >= metadata.generation
                && updated >= wanted.max(status.replicas.unwrap_or_default()),
            is_available: status.available_replicas.unwrap_or_default() >= wanted,
        }
    }

    fn of_stateful_set(StatefulSet { metadata, spec, status }: StatefulSet, template: Value) -> Self {
        let (spec, status) = (spec.unwrap_or_default(), status.unwrap_or_default());
        let (wanted, strategy) = (spec.replicas.unwrap_or(1), spec.update_strategy.unwrap_or_default());
        let update = strategy.rolling_update.unwrap_or_default();
        let hazard = match update.partition {
            Some(1..) => Some(Hazard::Partitioned),
            _ if wanted == 1 => Some(Hazard::OneReplica),
            _ => stops_all(0, pods(update.max_unavailable, "1", wanted, true), wanted),
        };
        Self {
            template,
            hazard: owner(&metadata).or(not_rolling(strategy.type_)).or(hazard),
            is_updated: status.observed_generation >= metadata.generation
                && status.updated_replicas.unwrap_or_default() >= wanted,
            is_available: status.available_replicas.unwrap_or_default() >= wanted,
        }
    }

    fn of_daemon_set(DaemonSet { metadata, spec, status }: DaemonSet, template: Value) -> Self {
        let (spec, status) = (spec.unwrap_or_default(), status.unwrap_or_default());
        let (wanted, strategy) = (status.desired_number_scheduled, spec.update_strategy.unwrap_or_default());
        let update = strategy.rolling_update.unwrap_or_default();
        let (surge, unavailable) =
            (pods(update.max_surge, "0", wanted, true), pods(update.max_unavailable, "1", wanted, true));
        Self {
            template,
            hazard: owner(&metadata).or(not_rolling(strategy.type_)).or(stops_all(surge, unavailable, wanted)),
            is_updated: status.observed_generation >= metadata.generation
                && status.updated_number_scheduled.unwrap_or_default() >= wanted,
            is_available: status.number_available.unwrap_or_default() >= wanted,
        }
    }
}
