//! Decides which pods are evicted because their sidecar lacks the current root certificate, and how fast.
//!
//! A sidecar reads its trust anchors only at its start. It loses its connections when the last of them expires, or when
//! the old CA of a root rotation expires or stops being used. That can be years before the old root certificate
//! expires, so sentry publishes that date. The earlier of the two times is called the pod's *end*.

use std::time::Duration;

use identity::{TrustAnchors, covers};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use literals::pod::{controller_of, is_ready};
use rules::hazard::Purpose;
use rules::sidecar::pod::SIDECAR_NAME;

/// The longest pause between two evictions.
const PAUSE: Duration = Duration::from_mins(1);
/// Within this time before its sidecar loses its connections, a pod may be evicted even if it is the only ready one of
/// its app. The time is longer than a weekend.
pub const LAST_DAYS: Duration = Duration::from_hours(3 * 24);

/// The state of the CA that sentry publishes in the ConfigMap `dapr-trust-bundle`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roots {
    /// The current trust anchors, in PEM.
    pub anchors: String,
    /// When pods that trust only the old root of a rotation stop working. Set only while the rotation's new issuer
    /// signs, or while the rotation waits for such pods to restart.
    pub old_end: Option<Timestamp>,
}

/// A pod with a sidecar and a controller.
#[derive(Clone, Debug, PartialEq)]
pub struct WorkloadPod {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub controller: OwnerReference,
    pub is_ready: bool,
    /// When the pod's sidecar loses its connections; `None` if it has all current anchors.
    pub end: Option<Timestamp>,
}

impl Roots {
    /// When a sidecar with the trust anchors `held`, in PEM, loses its connections. `None` if it has all current
    /// anchors.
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
    /// Returns `None` if the pod is terminating, has no controller, or has no sidecar with trust anchors in its
    /// environment.
    pub fn of(pod: &Pod, roots: &Roots) -> Option<Self> {
        let owner = controller_of(&pod.metadata).filter(|_| pod.metadata.deletion_timestamp.is_none())?;
        let spec = pod.spec.as_ref()?;
        let mut containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
        let variables = containers.find(|container| container.name == SIDECAR_NAME)?.env.as_ref()?;
        // The injector's variable comes first. A later one of that name is from the pod's own spec, so a new pod would
        // have it too, and an eviction would not change it.
        let held = variables.iter().find(|variable| variable.name == "DAPR_TRUST_ANCHORS")?.value.as_ref()?;
        Some(Self {
            namespace: pod.metadata.namespace.clone()?,
            name: pod.metadata.name.clone()?,
            uid: pod.metadata.uid.clone()?,
            controller: owner.clone(),
            is_ready: is_ready(pod),
            end: roots.end_of(held),
        })
    }

    /// The reason for the eviction: the urgent `EndingRoot` within [`LAST_DAYS`] of the pod's end, or else `OldRoot`.
    pub fn purpose(&self, now: Timestamp) -> Purpose {
        if self.due_in(LAST_DAYS, now) == Some(Duration::ZERO) { Purpose::EndingRoot } else { Purpose::OldRoot }
    }

    /// The time until the pod is due for eviction, which is `before` ahead of its end. Zero if it is already due, and
    /// `None` if the pod has all current anchors.
    pub fn due_in(&self, before: Duration, now: Timestamp) -> Option<Duration> {
        Some(time_left(self.end?, now).saturating_sub(before))
    }
}

fn time_left(end: Timestamp, now: Timestamp) -> Duration {
    end.duration_since(now).max(SignedDuration::ZERO).unsigned_abs()
}

/// The pause before the next eviction, when `pods` pods remain to be evicted before `end`. It is at most a minute, and
/// short enough that all pauses together take at most half of the remaining time.
pub fn pause(pods: usize, end: Timestamp, now: Timestamp) -> Duration {
    let parts = u32::try_from(pods.saturating_mul(2)).unwrap_or(u32::MAX);
    time_left(end, now).checked_div(parts).unwrap_or_default().min(PAUSE)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use testkit::ca::TestCa;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn read(held: &str, roots: &Roots) -> Option<WorkloadPod> {
        let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "c", "uid": "c", "controller": true});
        let sidecar = json!({"name": "daprd", "env": [{"name": "DAPR_TRUST_ANCHORS", "value": held}]});
        let pod = json!({
            "metadata": {"namespace": "shop", "name": "cart", "uid": "1", "ownerReferences": [owner]},
            "spec": {"containers": [{"name": "app"}], "initContainers": [sidecar]},
        });
        WorkloadPod::of(&serde_json::from_value(pod).unwrap(), roots)
    }

    #[test]
    fn a_pod_ends_with_the_old_ca_or_else_with_its_last_anchor() {
        let (old, new) = (TestCa::new().root_pem(), TestCa::new().root_pem());
        let mut roots = Roots { anchors: format!("{new}{old}"), old_end: Some(at(1000)) };
        let end = |held: &str, roots: &Roots| read(held, roots).unwrap().end;
        assert_eq!([end(&old, &roots), end(&format!("{old}{new}"), &roots)], [Some(at(1000)), None]);
        let pod = read(&old, &roots).unwrap();
        let due_in = |now| pod.due_in(Duration::from_secs(100), at(now)).unwrap().as_secs();
        assert_eq!([due_in(0), due_in(900), due_in(2000)], [900, 0, 0]);
        roots.old_end = None;
        let last = TrustAnchors::parse(old.clone()).unwrap().not_after();
        assert_eq!([end(&old, &roots), end("no PEM", &roots)], [Some(at(last)), Some(Timestamp::MAX)]);
    }

    #[test]
    fn the_pause_shrinks_if_time_is_short() {
        let seconds = |pods, left| pause(pods, at(left), at(0)).as_secs();
        assert_eq!([seconds(10, 86_400), seconds(10, 600), seconds(10, -5), seconds(0, 600)], [60, 30, 0, 0]);
    }
}
