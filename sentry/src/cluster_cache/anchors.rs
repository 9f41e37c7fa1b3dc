//! Determines from a Pod object which trust anchors its processes loaded at their start. This matters for sidecars and
//! for upstream's scheduler, which do not pick up a new root until they restart.

use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::core::bundle::certificate_id::CertificateId;
use crate::core::rotation::NewRoot;

/// Environment variable from which a sidecar reads its trust anchors at its start.
const ANCHORS: &str = "DAPR_TRUST_ANCHORS";
/// Value of the annotation `dapr.io/control-plane` on the scheduler's pods. Upstream's scheduler is the only service
/// that reads its trust anchors just once, because its embedded etcd loads them at startup. All other services,
/// including this project's scheduler (see [`RUST`]), reload the file when it changes.
const SCHEDULER: &str = "scheduler";
/// Value of the label `dapr.io/implementation` that the chart gives to this project's services, as opposed to
/// upstream's.
const RUST: &str = "rust";
/// Flag with which upstream's scheduler runs without its embedded etcd.
const WITHOUT_ETCD: &str = "--etcd-embed=false";

/// The fields of a Pod object that show which trust anchors it has.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct PodObject {
    metadata: Metadata,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Debug, Clone, Default, Deserialize)]
struct Metadata {
    #[serde(default)]
    annotations: Option<Annotations>,
    #[serde(default)]
    labels: Option<Labels>,
}

#[derive(Debug, Clone, Default, Deserialize)]
struct Labels {
    #[serde(default, rename = "dapr.io/implementation")]
    implementation: Option<Box<str>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
struct Annotations {
    #[serde(default, rename = "dapr.io/control-plane")]
    control_plane: Option<Box<str>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    #[serde(default)]
    phase: Option<Box<str>>,
    #[serde(default)]
    container_statuses: Option<Vec<ContainerStatus>>,
}

#[derive(Debug, Clone, Deserialize)]
struct ContainerStatus {
    #[serde(default)]
    state: ContainerState,
}

#[derive(Debug, Clone, Default, Deserialize)]
struct ContainerState {
    #[serde(default)]
    running: Option<Running>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Running {
    #[serde(default)]
    started_at: Box<str>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    #[serde(default)]
    containers: Option<Vec<Container>>,
    #[serde(default)]
    init_containers: Option<Vec<Container>>,
}

#[derive(Debug, Clone, Deserialize)]
struct Container {
    #[serde(default)]
    args: Option<Vec<Box<str>>>,
    #[serde(default)]
    env: Option<Vec<Variable>>,
}

#[derive(Debug, Clone, Deserialize)]
struct Variable {
    #[serde(default)]
    name: Box<str>,
    #[serde(default)]
    value: Option<Box<str>>,
}

/// The trust anchors that a pod read at its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Anchors {
    /// The anchors are known from the sidecar's environment variable.
    Seen(Box<[CertificateId]>),
    /// The anchors are not visible in the pod. They are whichever were published at this start time, in Unix seconds.
    ReadAt(i64),
}

impl Anchors {
    /// Whether the pod does not trust `root`, and so needs a restart to do so.
    pub(super) fn lack(&self, root: NewRoot) -> bool {
        match self {
            Self::Seen(anchors) => !anchors.contains(&root.id),
            Self::ReadAt(time) => root.published.is_none_or(|published| *time < published),
        }
    }
}

impl PodObject {
    /// The anchors that the pod is stuck with until it restarts. `None` if it has no process that reads them only once,
    /// or if it has terminated.
    pub(super) fn anchors(&self) -> Option<Anchors> {
        let seen = self.sidecar_anchors().map(|pem| Anchors::Seen(CertificateId::all_of(pem.as_bytes())));
        seen.or_else(|| self.scheduler_anchors().filter(|_| !self.has_ended()))
    }

    /// The PEM in the sidecar's `DAPR_TRUST_ANCHORS`. It is empty if the variable uses `valueFrom`. `None` if no
    /// container has the variable, or if the pod has terminated.
    pub(super) fn sidecar_anchors(&self) -> Option<&str> {
        let variable =
            self.containers().flat_map(|container| &container.env).flatten().find(|entry| &*entry.name == ANCHORS)?;
        (!self.has_ended()).then(|| variable.value.as_deref().unwrap_or_default())
    }

    fn has_ended(&self) -> bool {
        matches!(self.status.phase.as_deref(), Some("Succeeded" | "Failed"))
    }

    /// For upstream's scheduler with embedded etcd, the anchors as of the earliest start among its running containers.
    /// `None` for any other pod.
    fn scheduler_anchors(&self) -> Option<Anchors> {
        let annotations = self.metadata.annotations.as_ref()?;
        let is_rust =
            self.metadata.labels.as_ref().is_some_and(|labels| labels.implementation.as_deref() == Some(RUST));
        let has_etcd = || !self.containers().flat_map(|c| &c.args).flatten().any(|arg| &**arg == WITHOUT_ETCD);
        if annotations.control_plane.as_deref() != Some(SCHEDULER) || is_rust || !has_etcd() {
            return None;
        }
        let running =
            self.status.container_statuses.iter().flatten().filter_map(|status| status.state.running.as_ref());
        // A start time that cannot be parsed counts as 1970, so the pod is taken to lack the new root.
        let started = |running: &Running| {
            OffsetDateTime::parse(&running.started_at, &Rfc3339).map_or(0, OffsetDateTime::unix_timestamp)
        };
        running.map(started).min().map(Anchors::ReadAt)
    }

    fn containers(&self) -> impl Iterator<Item = &Container> {
        self.spec.containers.iter().chain(&self.spec.init_containers).flatten()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const STARTED: i64 = 1_767_225_605;

    fn scheduler(change: impl FnOnce(&mut Value)) -> Option<Anchors> {
        let state = |time: &str| json!({"name": time, "state": {"running": {"startedAt": time}}});
        let mut pod = json!({
            "metadata": {"annotations": {"dapr.io/control-plane": "scheduler"}},
            "spec": {"containers": [{"args": ["--etcd-embed=true"]}, {"name": "another"}]},
            "status": {
                "phase": "Running",
                "containerStatuses": [state("2026-01-01T00:00:09Z"), state("2026-01-01T00:00:05Z")],
            },
        });
        change(&mut pod);
        serde_json::from_value::<PodObject>(pod).unwrap().anchors()
    }

    #[test]
    fn a_scheduler_uses_the_anchors_of_its_last_start() {
        let anchors = scheduler(|_| {}).unwrap();
        assert_eq!(anchors, Anchors::ReadAt(STARTED), "the earliest of its containers");
        let id = CertificateId::of(b"root");
        for (published, lacks) in [(None, true), (Some(STARTED + 1), true), (Some(STARTED), false)] {
            assert_eq!(anchors.lack(NewRoot { id, published }), lacks, "{published:?}");
        }
        let unreadable = scheduler(|pod| {
            pod["status"]["containerStatuses"][0]["state"]["running"]["startedAt"] = json!("yesterday");
        });
        assert_eq!(unreadable, Some(Anchors::ReadAt(0)));
    }

    #[test]
    fn pods_that_follow_the_published_anchors_or_have_ended_are_not_counted() {
        type Change = fn(&mut Value);
        let followers: [(&str, Change); 6] = [
            ("in Rust", |pod| pod["metadata"]["labels"]["dapr.io/implementation"] = json!("rust")),
            ("no scheduler", |pod| pod["metadata"]["annotations"]["dapr.io/control-plane"] = json!("placement")),
            ("no control plane", |pod| pod["metadata"]["annotations"] = Value::Null),
            ("its etcd is elsewhere", |pod| pod["spec"]["containers"][0]["args"][0] = json!("--etcd-embed=false")),
            ("ended", |pod| pod["status"]["phase"] = json!("Failed")),
            ("waits", |pod| {
                pod["status"]["containerStatuses"] = json!([{"state": {"waiting": {"reason": "CrashLoopBackOff"}}}]);
            }),
        ];
        for (what, change) in followers {
            assert_eq!(scheduler(change), None, "{what}");
        }
    }
}
