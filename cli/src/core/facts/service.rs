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
    /// Replicas that its workload asks for; `None` without a workload.
    pub wanted: Option<usize>,
    pub replicas: Vec<ServicePod>,
    /// The templates of its volume claims.
    pub claims: Vec<PersistentVolumeClaim>,
    /// Whether the first hook of an upgrade keeps Kubernetes from replacing its pods.
    pub is_held: bool,
    /// When `kubectl dapr backup` last saved its store.
    pub backed_up: Option<Timestamp>,
}

#[derive(Clone, Debug)]
pub struct ServicePod {
    pub pod: Pod,
    pub metrics: Seen<Metrics>,
    /// Upstream's services have none.
    pub raft: Seen<Raft>,
}

/// The page `/readyz` of placement and the scheduler.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Raft {
    pub leader: Option<String>,
    pub quorum: bool,
    pub voters: usize,
    /// On the leader: the members that have no vote or do not answer.
    pub missing: Vec<String>,
    /// Whether the scheduler has the jobs of upstream's.
    pub complete: Option<bool>,
    /// What is damaged in the scheduler's store.
    pub damage: Option<String>,
    /// Of that store. Earlier releases do not tell it.
    pub health: Option<String>,
    /// `None` for placement, and for a scheduler of an earlier release, which does not tell of damage either.
    pub room: Option<Room>,
    /// The replica has dropped a torn write, and does not vote yet.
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

    pub fn ready(&self) -> usize {
        self.replicas.iter().filter(|replica| replica.pod.is_ready).count()
    }

    /// The metrics of the replicas that answered, each with its pod.
    pub fn metrics(&self) -> impl Iterator<Item = (&Pod, &Metrics)> {
        self.replicas.iter().filter_map(|replica| Some((&replica.pod, replica.metrics.as_ref().ok()?)))
    }

    /// The pages `/readyz` of the replicas that answered, ready or not, each with its pod.
    pub fn states(&self) -> impl Iterator<Item = (&Pod, &Raft)> {
        self.replicas.iter().filter_map(|replica| Some((&replica.pod, replica.raft.as_ref().ok()?)))
    }

    /// The names of the replicas whose state meets the condition.
    pub fn named(&self, condition: impl Fn(&Raft) -> bool) -> Vec<&str> {
        self.states().filter(|(_, state)| condition(state)).map(|(pod, _)| pod.name.as_str()).collect()
    }

    /// Why there are no metrics.
    pub fn silence(&self) -> String {
        let reason = self.replicas.iter().find_map(|replica| replica.metrics.as_ref().err());
        reason.map_or_else(|| "no replica reports it".into(), ToString::to_string)
    }
}

/// The services whose work no ready pod does. The scheduler may do that of placement.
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
