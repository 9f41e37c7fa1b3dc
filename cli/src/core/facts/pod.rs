//! Extracts from a Kubernetes pod what matters for Dapr: its app ID, its readiness, and the state of its Dapr
//! container. The Dapr container is the sidecar in an app's pod, and the service itself in a pod of the control plane.

use std::collections::BTreeMap;
use std::fmt;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{
    self as k8s, ContainerStateRunning, ContainerStatus, PodCondition, PodSpec, PodStatus, Probe,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use literals::pod::{image_tag, is_ready};

use super::certificate::Certificate;
use super::object;
use super::role::Role;
use crate::core::output::mask::quote;
use crate::core::output::words::word;

pub const SIDECAR: &str = "daprd";

#[derive(Clone, Debug, Default)]
pub struct Pod {
    pub namespace: String,
    pub name: String,
    /// Whether the pod runs this project's implementation of a control plane service rather than upstream's, according
    /// to its label `dapr.io/implementation`.
    pub is_ours: bool,
    /// The Dapr app ID. `None` unless the pod has a sidecar or asks for one.
    pub app_id: Option<String>,
    /// The name of the pod's ServiceAccount.
    pub account: String,
    pub address: Option<String>,
    pub node: Option<String>,
    pub is_ready: bool,
    /// When the pod's readiness last changed, or else when the pod was created.
    pub since: Option<Timestamp>,
    /// How long the probes of the app's containers allow them to take for starting.
    pub start_time: SignedDuration,
    pub labels: BTreeMap<String, String>,
    /// The name of the Kubernetes Job that owns the pod.
    pub job: Option<String>,
    /// Whether the pod belongs to a Job, and all its containers other than the sidecar have exited successfully.
    pub has_done_its_work: bool,
    /// Why the pod is not ready, according to its status. `None` if it is ready.
    pub obstacle: Option<Obstacle>,
    /// `obstacle` as text. After an exit, the log line that explains it may be appended.
    pub trouble: Option<String>,
    /// The injector's reason for giving the pod no sidecar, from the annotation that it leaves.
    pub skipped: Option<String>,
    /// The Dapr container. `None` for an app's pod that lacks its sidecar.
    pub container: Option<Container>,
    /// Among the containers other than the sidecar that run again after an exit, the one that restarted most recently.
    pub restarted: Option<Restarted>,
}

/// A container that runs again after an exit.
#[derive(Clone, Debug)]
pub struct Restarted {
    pub container: String,
    pub restarts: usize,
    pub exit: Exit,
    pub started: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub struct Container {
    pub name: String,
    /// The tag of the container's image.
    pub version: Option<String>,
    arguments: Vec<String>,
    /// The root certificates that a sidecar trusts, from `DAPR_TRUST_ANCHORS`.
    pub anchors: Vec<Certificate>,
    /// The SPIFFE trust domain that a sidecar expects the control plane to have.
    pub trust_domain: Option<String>,
    /// The namespace in which a sidecar expects the control plane.
    pub control_plane_namespace: Option<String>,
    pub is_running: bool,
    pub is_ready: bool,
    /// When the current run started. `None` if the container is not running.
    pub started: Option<Timestamp>,
    pub restarts: u64,
    /// How the container last exited. `None` if it never has.
    pub exit: Option<Exit>,
    pub memory_limit: Option<String>,
    /// The container's own `restartPolicy`. It is `Always` for a native sidecar, which is an init container.
    pub restart_policy: Option<String>,
    /// The name and the key of the Secret with the token that the sidecar's API requires.
    pub api_token: Option<(String, String)>,
    /// Whether the container is not ready and has exited at least once, so that its log may explain the problem.
    pub has_exited: bool,
    pub health_port: u16,
    pub metrics_port: Option<u16>,
}

#[derive(Clone, Debug)]
pub struct Exit {
    pub code: i64,
    pub is_out_of_memory: bool,
    pub started: Option<Timestamp>,
    pub at: Option<Timestamp>,
    /// The container runtime's error, if it could not start the program at all.
    pub start_error: Option<String>,
}

/// Why a pod is not ready.
#[derive(Clone, Debug)]
pub enum Obstacle {
    /// The pod cannot be scheduled on any node. The text is the message of Kubernetes' scheduler.
    NoNode(String),
    Exited {
        container: String,
        exit: Exit,
        restarts: usize,
        is_running: bool,
    },
    Waits {
        container: String,
        reason: String,
        message: Option<String>,
    },
    /// No container has exited or is waiting, but the pod is not ready. Holds the name of the first unready container,
    /// if there is one.
    NotReady(Option<String>),
    /// All containers are ready, but a readiness gate is not. The text is the message of the pod's condition.
    Gated(String),
}

impl Pod {
    /// Extracts the facts of a pod. `None` if the pod has terminated or is being deleted.
    pub fn read(pod: &k8s::Pod) -> Option<Self> {
        let (no_spec, no_status) = (PodSpec::default(), PodStatus::default());
        let (metadata, spec, status) =
            (&pod.metadata, pod.spec.as_ref().unwrap_or(&no_spec), pod.status.as_ref().unwrap_or(&no_status));
        if metadata.deletion_timestamp.is_some() || matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")) {
            return None;
        }
        let annotation = |key: &str| Some(object::annotation(metadata, key)).filter(|value| !value.is_empty());
        let (name, label) = (object::name(metadata), object::label(metadata, "app"));
        let wanted = if Role::ALL.iter().any(|role| role.workload() == label) { label } else { SIDECAR };
        let container = container_named(spec, wanted).map(|container| Container::read(container, status));
        let enabled = annotation("dapr.io/enabled").unwrap_or_default().trim().to_lowercase();
        let asks = matches!(enabled.as_str(), "true" | "t" | "yes" | "y" | "on" | "1");
        let sidecar = container.as_ref().filter(|container| container.name == SIDECAR);
        let app_id = sidecar.and_then(|sidecar| sidecar.flag("--app-id")).or(annotation("dapr.io/app-id"));
        let ready = condition(status, "Ready");
        let is_ready = is_ready(pod);
        let obstacle = (!is_ready).then(|| Obstacle::of(status));
        let changed = ready.and_then(|ready| ready.last_transition_time.as_ref());
        let job = metadata.owner_references.iter().flatten().find(|owner| owner.kind == "Job");
        Some(Self {
            namespace: object::namespace(metadata).into(),
            name: name.into(),
            is_ours: object::label(metadata, "dapr.io/implementation") == "rust",
            app_id: (asks || sidecar.is_some()).then(|| app_id.unwrap_or(name).into()),
            account: spec.service_account_name.as_deref().unwrap_or("default").into(),
            address: status.pod_ip.clone(),
            node: spec.node_name.clone(),
            is_ready,
            since: changed.or(metadata.creation_timestamp.as_ref()).map(|time| time.0),
            start_time: start_time(spec),
            labels: metadata.labels.clone().unwrap_or_default(),
            job: job.map(|job| job.name.clone()),
            has_done_its_work: job.is_some() && has_app_succeeded(status),
            trouble: obstacle.as_ref().map(ToString::to_string),
            obstacle,
            skipped: annotation("sidecar-injector.dapr.io/skipped").map(Into::into),
            container,
            restarted: status.container_statuses.iter().flatten().filter_map(Restarted::of).max_by_key(|it| it.started),
        })
    }

    /// Like `read`, but also `None` unless the pod has a sidecar or asks for one.
    pub fn of_app(pod: &k8s::Pod) -> Option<Self> {
        Self::read(pod).filter(|pod| pod.app_id.is_some())
    }

    /// The pod's full name, as "namespace/name".
    pub fn path(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// The command that restarts the pod's app if its sidecars are outdated.
    pub fn restart_command(&self) -> String {
        format!(
            "kubectl dapr restart --namespace {} --app {}",
            self.namespace,
            word(self.app_id.as_deref().unwrap_or_default())
        )
    }

    pub fn version(&self) -> Option<&str> {
        self.container.as_ref()?.version.as_deref()
    }

    /// Whether the boolean flag `name` is turned on in the arguments of the Dapr container.
    pub fn has_switch(&self, name: &str) -> bool {
        self.container.as_ref().is_some_and(|container| container.has_switch(name))
    }

    /// The Dapr container, if it is running.
    pub fn running(&self) -> Option<&Container> {
        self.container.as_ref().filter(|container| container.is_running)
    }
}

impl Container {
    fn read(container: &k8s::Container, pod_status: &PodStatus) -> Self {
        let name = &container.name;
        let mut statuses = pod_status.container_statuses.iter().chain(&pod_status.init_container_statuses).flatten();
        let status = statuses.find(|status| status.name == *name);
        let (is_ready, running, exit) =
            (status.is_some_and(|status| status.ready), status.and_then(running), status.and_then(Exit::of));
        let variable = |name: &str| container.env.iter().flatten().find(|variable| variable.name == name);
        let anchors = variable("DAPR_TRUST_ANCHORS").and_then(|variable| variable.value.as_deref());
        let token =
            variable("DAPR_API_TOKEN").and_then(|variable| variable.value_from.as_ref()?.secret_key_ref.as_ref());
        let command_line = container.command.iter().chain(&container.args).flatten();
        let metrics = if name == SIDECAR { "dapr-metrics" } else { "metrics" };
        let metrics = container.ports.iter().flatten().find(|port| port.name.as_deref() == Some(metrics));
        Self {
            name: name.clone(),
            version: container.image.as_deref().and_then(image_tag).map(Into::into),
            arguments: variable_flags(container).chain(command_line.cloned()).collect(),
            anchors: Certificate::from_pem(anchors.unwrap_or_default().as_bytes()),
            trust_domain: variable("DAPR_CONTROLPLANE_TRUST_DOMAIN").and_then(|variable| variable.value.clone()),
            control_plane_namespace: variable("DAPR_CONTROLPLANE_NAMESPACE").and_then(|it| it.value.clone()),
            is_running: running.is_some(),
            restarts: status.and_then(|status| status.restart_count.try_into().ok()).unwrap_or_default(),
            is_ready,
            started: running.and_then(|running| running.started_at.as_ref()).map(|time| time.0),
            has_exited: !is_ready && exit.is_some(),
            exit,
            api_token: token.map(|secret| (secret.name.clone(), secret.key.clone())),
            memory_limit: memory_limit(container).map(Into::into),
            restart_policy: container.restart_policy.clone(),
            health_port: readiness_port(container).unwrap_or(8080),
            metrics_port: metrics.and_then(|port| port.container_port.try_into().ok()),
        }
    }

    /// The value of a command-line flag, given as `--name value` or `--name=value`. `name` includes the dashes, and the
    /// last occurrence wins.
    pub fn flag(&self, name: &str) -> Option<&str> {
        self.arguments.iter().enumerate().rev().find_map(|(at, argument)| match argument.strip_prefix(name)? {
            "" => self.arguments.get(at + 1).map(String::as_str),
            rest => rest.strip_prefix('='),
        })
    }

    pub fn port(&self, flag: &str, default: u16) -> u16 {
        self.flag(flag).and_then(|port| port.parse().ok()).unwrap_or(default)
    }

    /// The gRPC port on which other sidecars call this sidecar.
    pub fn internal_port(&self) -> u16 {
        self.port("--dapr-internal-grpc-port", 50_002)
    }

    /// The sidecar's HTTP port for health probes and metadata, which needs no API token.
    pub fn public_port(&self) -> u16 {
        self.port("--dapr-public-port", 3501)
    }

    pub fn app_port(&self) -> Option<u16> {
        Some(self.port("--app-port", 0)).filter(|port| *port > 0)
    }

    /// Whether a boolean flag is on. The last occurrence wins.
    pub fn has_switch(&self, name: &str) -> bool {
        let mut values = self.arguments.iter().filter_map(|argument| argument.strip_prefix(name));
        matches!(values.rfind(|value| value.is_empty() || value.starts_with('=')), Some("" | "=true"))
    }
}

/// The flags that a service of this project gets as variables: `DAPRCP_PLACEMENT_ACTOR_LEASE=true` is
/// `--actor-lease=true`.
fn variable_flags(container: &k8s::Container) -> impl Iterator<Item = String> {
    container.env.iter().flatten().filter_map(|variable| {
        let (_service, flag) = variable.name.strip_prefix("DAPRCP_")?.split_once('_')?;
        Some(format!("--{}={}", flag.to_lowercase().replace('_', "-"), variable.value.as_ref()?))
    })
}

/// Finds a container by its name, among both the regular and the init containers.
pub fn container_named<'a>(spec: &'a PodSpec, name: &str) -> Option<&'a k8s::Container> {
    spec.containers.iter().chain(spec.init_containers.iter().flatten()).find(|container| container.name == name)
}

pub fn memory_limit(container: &k8s::Container) -> Option<&str> {
    Some(&container.resources.as_ref()?.limits.as_ref()?.get("memory")?.0)
}

/// The port of the container's HTTP readiness probe. `None` if there is no such probe, or if it refers to the port by
/// name.
fn readiness_port(container: &k8s::Container) -> Option<u16> {
    match container.readiness_probe.as_ref()?.http_get.as_ref()?.port {
        IntOrString::Int(port) => port.try_into().ok(),
        IntOrString::String(_) => None,
    }
}

fn running(status: &ContainerStatus) -> Option<&ContainerStateRunning> {
    status.state.as_ref()?.running.as_ref()
}

fn condition<'a>(status: &'a PodStatus, kind: &str) -> Option<&'a PodCondition> {
    status.conditions.iter().flatten().find(|condition| condition.type_ == kind)
}

/// The longest time that a container of the app is allowed for starting: the whole budget of its startup probe, or the
/// initial delay of its readiness or liveness probe. Kubernetes restarts a container that takes longer than its startup
/// or liveness probe allows.
fn start_time(spec: &PodSpec) -> SignedDuration {
    let delay = |probe: &Probe| i64::from(probe.initial_delay_seconds.unwrap_or(0));
    let tries =
        |probe: &Probe| i64::from(probe.failure_threshold.unwrap_or(3)) * i64::from(probe.period_seconds.unwrap_or(10));
    let of_container = |container: &k8s::Container| {
        let startup = container.startup_probe.as_ref().map_or(0, |probe| delay(probe) + tries(probe));
        container.readiness_probe.iter().chain(&container.liveness_probe).map(delay).fold(startup, i64::max)
    };
    let of_app = spec.containers.iter().filter(|container| container.name != SIDECAR);
    SignedDuration::from_secs(of_app.map(of_container).max().unwrap_or_default())
}

fn has_app_succeeded(status: &PodStatus) -> bool {
    let mut of_app = status.container_statuses.iter().flatten().filter(|one| one.name != SIDECAR).peekable();
    let code = |one: &ContainerStatus| Some(one.state.as_ref()?.terminated.as_ref()?.exit_code);
    of_app.peek().is_some() && of_app.all(|one| code(one) == Some(0))
}

impl Restarted {
    fn of(status: &ContainerStatus) -> Option<Self> {
        let started = running(status).filter(|_| status.name != SIDECAR)?.started_at.as_ref()?.0;
        Some(Self {
            container: status.name.clone(),
            restarts: status.restart_count.try_into().ok()?,
            exit: Exit::of(status)?,
            started,
        })
    }
}

impl Exit {
    fn of(container: &ContainerStatus) -> Option<Self> {
        let end = container.state.iter().chain(&container.last_state).find_map(|state| state.terminated.as_ref())?;
        let [reason, message] = [&end.reason, &end.message].map(|text| text.as_deref().unwrap_or_default());
        Some(Self {
            code: end.exit_code.into(),
            // If the memory limit is too low even for the start, the reason is not `OOMKilled`, and only the runtime's
            // message says so.
            is_out_of_memory: reason == "OOMKilled" || message.contains("OOM-killed"),
            started: end.started_at.as_ref().map(|time| time.0),
            at: end.finished_at.as_ref().map(|time| time.0),
            start_error: (reason == "StartError").then(|| quote(message)),
        })
    }
}

impl Obstacle {
    /// Picks the most relevant reason why a pod is not ready. A failed sidecar takes precedence over other containers,
    /// because many apps exit when their sidecar is missing.
    fn of(status: &PodStatus) -> Self {
        if let Some(scheduled) = condition(status, "PodScheduled").filter(|scheduled| scheduled.status == "False") {
            return Self::NoNode(quote(scheduled.message.as_deref().unwrap_or_default()));
        }
        if let Some(ready) =
            condition(status, "Ready").filter(|it| it.reason.as_deref() == Some("ReadinessGatesNotReady"))
        {
            return Self::Gated(quote(ready.message.as_deref().unwrap_or_default()));
        }
        let all = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
        let unready: Vec<_> = all.filter(|container| !container.ready).collect();
        let stopped =
            unready.iter().filter_map(|container| Self::of_container(container)).min_by_key(|one| match one {
                Self::Exited { container, exit, is_running: false, .. } if container == SIDECAR && exit.code != 0 => 0,
                Self::Waits { reason, .. } if reason == "PodInitializing" => 3,
                Self::Exited { is_running: true, container, .. } if container != SIDECAR => 2,
                _ => 1,
            });
        let first = unready.first().map(|container| container.name.clone());
        match (stopped, first) {
            (Some(Self::Waits { container, reason, .. }), Some(init))
                if reason == "PodInitializing" && init != container =>
            {
                Self::Waits { container, reason, message: Some(format!("the init container {init} still runs")) }
            }
            (stopped, first) => stopped.unwrap_or(Self::NotReady(first)),
        }
    }

    /// Whether a warning Event with this reason may explain the obstacle. A `FailedScheduling` Event is stale once the
    /// pod has a node, and no Event explains a readiness gate.
    pub fn may_be_told_by(&self, reason: &str) -> bool {
        reason != "FailedScheduling" && !matches!(self, Self::Gated(_))
    }

    fn of_container(status: &ContainerStatus) -> Option<Self> {
        let (container, waiting) =
            (status.name.clone(), status.state.as_ref().and_then(|state| state.waiting.as_ref()));
        match (Exit::of(status), waiting.and_then(|waiting| waiting.reason.as_deref())) {
            (Some(exit), None | Some("CrashLoopBackOff" | "RunContainerError")) => {
                let restarts = status.restart_count.try_into().unwrap_or(0);
                Some(Self::Exited { container, exit, restarts, is_running: running(status).is_some() })
            }
            (_, reason) => {
                Some(Self::Waits { container, reason: reason?.into(), message: waiting?.message.as_deref().map(quote) })
            }
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoNode(message) => write!(out, "has no node: {message}"),
            Self::Exited { container, exit, .. } if exit.is_out_of_memory => {
                write!(out, "{container} ran out of memory")
            }
            Self::Exited { container, exit: Exit { start_error: Some(error), .. }, .. } => {
                write!(out, "{container} cannot be started: {error}")
            }
            Self::Exited { container, exit, .. } => write!(out, "{container} exited with {}", exit.code),
            Self::Waits { container, reason, message: Some(message) } => {
                write!(out, "{container} waits, {reason}: {message}")
            }
            Self::Waits { container, reason, message: None } => write!(out, "{container} waits, {reason}"),
            Self::NotReady(Some(container)) => write!(out, "{container} runs, but is not ready"),
            Self::Gated(message) => write!(out, "a readiness gate holds the pod back: {message}"),
            Self::NotReady(None) => out.write_str("not ready"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::core::sample;

    #[test]
    fn a_native_sidecar_is_found_and_names_the_app() {
        let mut pod = sample::pod("web-1", "annotated");
        pod["spec"]["initContainers"] = pod["spec"]["containers"].take();
        pod["spec"]["initContainers"][0]["args"] = json!(["--app-id-prefix=no", "--app-id", "web"]);
        assert_eq!(Pod::of_app(&sample::typed(&pod)).unwrap().app_id.as_deref(), Some("web"));
    }

    #[test]
    fn pods_that_have_ended_or_do_not_use_dapr_are_left_out() {
        let mut ended = sample::pod("web-1", "web");
        ended["status"]["phase"] = json!("Succeeded");
        let other = json!({"metadata": {"name": "a", "annotations": {"dapr.io/enabled": "false"}}});
        assert!(Pod::of_app(&sample::typed(&ended)).is_none() && Pod::of_app(&sample::typed(&other)).is_none());
    }

    #[test]
    fn an_init_container_that_holds_up_the_others_is_named() {
        let status = json!({
            "initContainerStatuses": [{"name": "schema", "ready": false, "state": {"running": {}}}],
            "containerStatuses": [{"name": "app", "ready": false, "state": {"waiting": {"reason": "PodInitializing"}}}],
        });
        assert!(Obstacle::of(&sample::typed(&status)).to_string().ends_with("the init container schema still runs"));
    }

    #[test]
    fn a_readiness_gate_is_named_and_no_earlier_probe_is_blamed() {
        let ready =
            json!({"type": "Ready", "status": "False", "reason": "ReadinessGatesNotReady", "message": "lb-ready"});
        let obstacle = Obstacle::of(&sample::typed(&json!({"conditions": [ready]})));
        assert!(obstacle.to_string().ends_with("lb-ready") && !obstacle.may_be_told_by("Unhealthy"));
    }

    #[test]
    fn the_container_that_stopped_is_blamed_before_one_that_is_not_ready() {
        let status = json!({"containerStatuses": [
            {"name": "app", "ready": false, "state": {"running": {}}},
            {"name": "daprd", "ready": false, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
             "lastState": {"terminated": {"exitCode": 1}}},
        ]});
        assert_eq!(Obstacle::of(&sample::typed(&status)).to_string(), "daprd exited with 1");
    }
}
