//! Decides which pods are evicted because their sidecar lacks the current root, and how fast.
//!
//! A sidecar reads its trust anchors only at its start. It loses its connections when the last of them ends, or when the
//! old CA of a root rotation does. That can be years earlier, and sentry publishes it.

use std::collections::BTreeSet;
use std::time::Duration;

use identity::{TrustAnchors, covers};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use rules::sidecar::pod::SIDECAR_NAME;

use super::watchdog::controller;

/// The longest pause between two evictions.
const PAUSE: Duration = Duration::from_mins(1);

/// What sentry publishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roots {
    /// In PEM.
    pub anchors: String,
    /// Set while the new issuer of a rotation signs.
    pub old_end: Option<Timestamp>,
}

/// The controllers that replace an evicted pod. A Job would lose its work, and of other kinds nothing is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControllerKind {
    ReplicaSet,
    StatefulSet,
    DaemonSet,
}

/// A pod with a sidecar and such a controller.
#[derive(Clone, Debug, PartialEq)]
pub struct WorkloadPod {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub kind: ControllerKind,
    pub controller: OwnerReference,
    pub is_ready: bool,
    /// When its sidecar loses its connections; `None` if it has all current anchors.
    pub end: Option<Timestamp>,
}

impl Roots {
    /// The end of a sidecar with the anchors `held`.
    fn end_of(&self, held: &str) -> Option<Timestamp> {
        if covers(held.as_bytes(), self.anchors.as_bytes()) {
            return None;
        }
        let last = TrustAnchors::parse(held.to_owned()).map(|anchors| anchors.not_after());
        let last = last.ok().and_then(|second| Timestamp::from_second(second).ok());
        Some(last.into_iter().chain(self.old_end).min().unwrap_or(Timestamp::MAX))
    }
}

impl WorkloadPod {
    /// `None` for the pods that are spared, and for those that are being deleted.
    pub fn of(pod: &Pod, roots: &Roots) -> Option<Self> {
        let owner = controller(pod).filter(|_| pod.metadata.deletion_timestamp.is_none())?;
        let kind = match (owner.api_version.as_str(), owner.kind.as_str()) {
            ("apps/v1", "ReplicaSet") => ControllerKind::ReplicaSet,
            ("apps/v1", "StatefulSet") => ControllerKind::StatefulSet,
            ("apps/v1", "DaemonSet") => ControllerKind::DaemonSet,
            _ => return None,
        };
        let spec = pod.spec.as_ref()?;
        let mut containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
        let variables = containers.find(|container| container.name == SIDECAR_NAME)?.env.as_ref()?;
        // The injector's variable is the first. A later one is the pod's own, and a new pod would have it too.
        let held = variables.iter().find(|variable| variable.name == "DAPR_TRUST_ANCHORS")?.value.as_ref()?;
        let mut conditions = pod.status.iter().flat_map(|status| &status.conditions).flatten();
        Some(Self {
            namespace: pod.metadata.namespace.clone()?,
            name: pod.metadata.name.clone()?,
            uid: pod.metadata.uid.clone()?,
            kind,
            controller: owner.clone(),
            is_ready: conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True"),
            end: roots.end_of(held),
        })
    }

    /// The time until its eviction is due; zero if it is.
    pub fn due_in(&self, before: Duration, now: Timestamp) -> Option<Duration> {
        Some(time_left(self.end?, now).saturating_sub(before))
    }
}

fn time_left(end: Timestamp, now: Timestamp) -> Duration {
    end.duration_since(now).max(SignedDuration::ZERO).unsigned_abs()
}

/// The UIDs of the pods that lack the current root.
pub fn old_ones(pods: &[WorkloadPod]) -> BTreeSet<String> {
    pods.iter().filter(|pod| pod.end.is_some()).map(|pod| pod.uid.clone()).collect()
}

/// Whether a controller has all `wanted` pods, and each that is not among the `old` is ready and has the current root.
/// Old ones need not be ready, because the lack of the root may be the reason.
pub fn is_whole(pods: &[WorkloadPod], old: &BTreeSet<String>, wanted: usize) -> bool {
    pods.iter().filter(|pod| old.contains(&pod.uid) || (pod.is_ready && pod.end.is_none())).count() >= wanted
}

/// The pause before the next of `pods` evictions. Together, the pauses take at most half of the time that is left.
pub fn pause(pods: usize, end: Timestamp, now: Timestamp) -> Duration {
    let parts = u32::try_from(pods.saturating_mul(2)).unwrap_or(u32::MAX);
    time_left(end, now).checked_div(parts).unwrap_or_default().min(PAUSE)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use testkit::ca::TestCa;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn read(held: &str, roots: &Roots, change: impl FnOnce(&mut Value)) -> Option<WorkloadPod> {
        let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "c", "uid": "c", "controller": true});
        let sidecar = json!({"name": "daprd", "env": [{"name": "DAPR_TRUST_ANCHORS", "value": held}]});
        let mut pod = json!({
            "metadata": {"namespace": "shop", "name": "cart", "uid": "1", "ownerReferences": [owner]},
            "spec": {"containers": [{"name": "app"}], "initContainers": [sidecar]},
        });
        change(&mut pod);
        WorkloadPod::of(&serde_json::from_value(pod).unwrap(), roots)
    }

    #[test]
    fn a_pod_ends_with_the_old_ca_or_else_with_its_last_anchor() {
        let (old, new) = (TestCa::new().root_pem(), TestCa::new().root_pem());
        let mut roots = Roots { anchors: format!("{new}{old}"), old_end: Some(at(1000)) };
        let end = |held: &str, roots: &Roots| read(held, roots, |_| {}).unwrap().end;
        assert_eq!([end(&old, &roots), end(&format!("{old}{new}"), &roots)], [Some(at(1000)), None]);
        let pod = read(&old, &roots, |_| {}).unwrap();
        let due_in = |now| pod.due_in(Duration::from_secs(100), at(now)).unwrap().as_secs();
        assert_eq!([due_in(0), due_in(900), due_in(2000)], [900, 0, 0]);
        roots.old_end = None;
        let last = TrustAnchors::parse(old.clone()).unwrap().not_after();
        assert_eq!([end(&old, &roots), end("no PEM", &roots)], [Some(at(last)), Some(Timestamp::MAX)]);
    }

    #[test]
    fn jobs_bare_pods_and_those_of_unknown_controllers_are_spared() {
        let roots = Roots { anchors: TestCa::new().root_pem(), old_end: Some(at(0)) };
        let owned = |version: &str, kind: &str| {
            read("", &roots, |pod| {
                let owner = &mut pod["metadata"]["ownerReferences"][0];
                (owner["apiVersion"], owner["kind"]) = (json!(version), json!(kind));
            })
        };
        assert_eq!(owned("apps/v1", "DaemonSet").unwrap().kind, ControllerKind::DaemonSet);
        assert_eq!([owned("batch/v1", "Job"), owned("apps.kruise.io/v1beta1", "StatefulSet")], [None, None]);
        assert_eq!(read("", &roots, |pod| pod["metadata"]["ownerReferences"] = json!([])), None);
        assert_eq!(read("", &roots, |pod| pod["metadata"]["deletionTimestamp"] = json!("2030-01-01T00:00:00Z")), None);
    }

    #[test]
    fn a_replacement_counts_only_if_it_is_ready_and_has_the_root() {
        let roots = Roots { anchors: TestCa::new().root_pem(), old_end: Some(at(0)) };
        let unready = read("", &roots, |_| {}).unwrap();
        let old = old_ones(std::slice::from_ref(&unready));
        let with = |is_ready, end| {
            is_whole(&[unready.clone(), WorkloadPod { uid: "2".into(), is_ready, end, ..unready.clone() }], &old, 2)
        };
        assert_eq!([with(true, None), with(false, None), with(true, Some(at(0)))], [true, false, false]);
        assert!(!is_whole(&[unready], &old, 2), "the new pod is refused");
    }

    #[test]
    fn the_pause_shrinks_if_time_is_short() {
        let seconds = |pods, left| pause(pods, at(left), at(0)).as_secs();
        assert_eq!([seconds(10, 86_400), seconds(10, 600), seconds(10, -5), seconds(0, 600)], [60, 30, 0, 0]);
    }
}
