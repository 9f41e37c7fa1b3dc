//! The services of the control plane, and what their replicas report.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde::Deserialize;

use super::metrics::Metrics;
use super::pod::Pod;
use super::role::{PLACES_ACTORS, Role};
use super::seen::Seen;

#[derive(Clone, Debug)]
pub struct Service {
    pub role: Role,
    /// The desired number of replicas. `None` if the service has no Deployment or StatefulSet, and so is not installed.
    pub wanted: Option<usize>,
    pub replicas: Vec<ServicePod>,
    /// The volume claim templates of the service's StatefulSet.
    pub claims: Vec<PersistentVolumeClaim>,
    /// Whether an upgrade's first hook has stopped Kubernetes from replacing the service's pods, and its second hook
    /// has not yet undone that.
    pub is_held: bool,
    /// For the scheduler, when `kubectl dapr backup` last saved its jobs.
    pub backed_up: Option<Timestamp>,
}

#[derive(Clone, Debug)]
pub struct ServicePod {
    pub pod: Pod,
    pub metrics: Seen<Metrics>,
    /// The replica's Raft status. Only this project's placement and scheduler report one.
    pub raft: Seen<Raft>,
}

/// The Raft status that a replica of placement or the scheduler reports at `/readyz`.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Raft {
    pub leader: Option<String>,
    pub quorum: bool,
    pub voters: usize,
    /// The members that are not voters or do not answer. Only the leader reports them.
    pub missing: Vec<String>,
    /// Only for the scheduler: `false` until it has migrated the jobs of upstream's scheduler, or found that there are
    /// none.
    pub complete: Option<bool>,
    /// A description of the corruption, if the scheduler's store is corrupt.
    pub damage: Option<String>,
    /// The state of the scheduler's store, such as `unavailable` or `replaced`.
    pub health: Option<String>,
    /// The free space on the scheduler's volume. `None` for placement.
    pub room: Option<Room>,
    /// Whether the replica has dropped an incomplete last write from its log, and does not vote yet.
    #[serde(default)]
    pub abstains: bool,
}

/// The free space on the volume of a scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Room {
    Enough,
    Short,
    Full,
}

impl Service {
    pub fn is_ours(&self) -> bool {
        self.replicas.iter().any(|replica| replica.pod.is_ours)
    }

    /// Whether any replica has this flag turned on.
    pub fn has_switch(&self, name: &str) -> bool {
        self.replicas.iter().any(|replica| replica.pod.has_switch(name))
    }

    /// The value of this flag in the first replica that has it.
    pub fn flag(&self, name: &str) -> Option<&str> {
        self.replicas.iter().find_map(|replica| replica.pod.container.as_ref()?.flag(name))
    }

    pub fn ready(&self) -> usize {
        self.replicas.iter().filter(|replica| replica.pod.is_ready).count()
    }

    /// The metrics of the replicas that answered, each with its pod.
    pub fn metrics(&self) -> impl Iterator<Item = (&Pod, &Metrics)> {
        self.replicas.iter().filter_map(|replica| Some((&replica.pod, replica.metrics.as_ref().ok()?)))
    }

    /// The Raft status of each replica that answered `/readyz`, whether it is ready or not, with its pod.
    pub fn states(&self) -> impl Iterator<Item = (&Pod, &Raft)> {
        self.replicas.iter().filter_map(|replica| Some((&replica.pod, replica.raft.as_ref().ok()?)))
    }

    /// The pod names of the replicas whose Raft status meets the condition.
    pub fn named(&self, condition: impl Fn(&Raft) -> bool) -> Vec<&str> {
        self.states().filter(|(_, state)| condition(state)).map(|(pod, _)| pod.name.as_str()).collect()
    }

    /// Explains why a metric is missing: the error of the first replica that could not be scraped, or else that no
    /// replica reports it.
    pub fn silence(&self) -> String {
        let reason = self.replicas.iter().find_map(|replica| replica.metrics.as_ref().err());
        reason.map_or_else(|| "no replica reports it".into(), ToString::to_string)
    }
}

/// Returns the services that have no ready pod. Placement does not count as stopped if a ready scheduler places the
/// actors instead.
pub fn stopped(pods: &[(Role, Vec<Pod>)]) -> Vec<Role> {
    let ready = || pods.iter().flat_map(|(role, pods)| pods.iter().filter(|pod| pod.is_ready).map(|pod| (*role, pod)));
    let is_served =
        |role| ready().any(|(of, pod)| of == role || role == Role::Placement && pod.has_switch(PLACES_ACTORS));
    pods.iter().map(|(role, _)| *role).filter(|role| !is_served(*role)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sample;

    #[test]
    fn placement_is_not_stopped_while_a_ready_scheduler_places_actors() {
        let beside_scheduler = |is_ready, flag: &str| {
            let pod = Pod { is_ready, ..sample::pod_with("scheduler-0", "1.19.0", &[flag]) };
            stopped(&[(Role::Placement, Vec::new()), (Role::Scheduler, vec![pod])])
        };
        assert_eq!(beside_scheduler(true, "--placement-enabled=true"), []);
        assert_eq!(beside_scheduler(true, "--placement-enabled=false"), [Role::Placement]);
        assert_eq!(beside_scheduler(false, "--placement-enabled=true"), [Role::Placement, Role::Scheduler]);
    }
}
