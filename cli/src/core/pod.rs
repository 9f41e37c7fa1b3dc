//! The facts of a pod that matter for Dapr.

use std::fmt;

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::certificate::Certificate;
use super::mask::quote;
use super::role::Role;
use super::words::{items, text, time};

pub const SIDECAR: &str = "daprd";

#[derive(Clone, Debug, Default)]
pub struct Pod {
    pub namespace: String,
    pub name: String,
    /// Whether it runs an image of this repository.
    pub is_ours: bool,
    /// `None` unless it has a sidecar or asks for one.
    pub app_id: Option<String>,
    pub address: Option<String>,
    pub is_ready: bool,
    /// Since when it is ready, or is not.
    pub since: Option<Timestamp>,
    /// The time that the probes of the app's containers allow for their start.
    pub start_time: SignedDuration,
    pub labels: Value,
    /// The name of the Job that has made it.
    pub job: Option<String>,
    /// Whether it is the pod of a Job, and all containers of the app have succeeded.
    pub has_done_its_work: bool,
    /// Why it is not ready, as far as Kubernetes tells.
    pub obstacle: Option<Obstacle>,
    /// The same in words, perhaps with the last ones of its log.
    pub trouble: Option<String>,
    /// Why the injector gave it no sidecar.
    pub skipped: Option<String>,
    /// The container of Dapr: the sidecar, or the service of the control plane.
    pub container: Option<Container>,
}

#[derive(Clone, Debug, Default)]
pub struct Container {
    pub name: String,
    /// The tag of its image.
    pub version: Option<String>,
    arguments: Vec<String>,
    pub anchors: Vec<Certificate>,
    pub is_running: bool,
    pub is_ready: bool,
    /// The beginning of the current run.
    pub started: Option<Timestamp>,
    pub restarts: u64,
    /// The end of the last run that has ended.
    pub exit: Option<Exit>,
    pub memory_limit: Option<String>,
    /// The name and the key of the Secret with the token that its API asks for.
    pub api_token: Option<(String, String)>,
    /// Whether it is not ready and has exited, so that its log tells why.
    pub has_exited: bool,
    pub health_port: u16,
    pub metrics_port: Option<u16>,
}

#[derive(Clone, Debug)]
pub struct Exit {
    pub code: i64,
    pub is_out_of_memory: bool,
    pub at: Option<Timestamp>,
    /// Why the runtime could not run the program.
    pub start_error: Option<String>,
}

#[derive(Clone, Debug)]
pub enum Obstacle {
    /// With the message of Kubernetes' scheduler.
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
    /// With the container, if one is to blame.
    NotReady(Option<String>),
}

impl Pod {
    /// `None` if it has ended or is being deleted.
    pub fn read(pod: &Value) -> Option<Self> {
        let (metadata, status) = (&pod["metadata"], &pod["status"]);
        if !metadata["deletionTimestamp"].is_null() || matches!(text(&status["phase"]), "Succeeded" | "Failed") {
            return None;
        }
        let annotation = |key: &str| metadata["annotations"][key].as_str().filter(|value| !value.is_empty());
        let (name, label) = (text(&metadata["name"]), text(&metadata["labels"]["app"]));
        let wanted = if Role::ALL.iter().any(|role| role.workload() == label) { label } else { SIDECAR };
        let container = named(&pod["spec"], ["containers", "initContainers"], wanted);
        let container = container.map(|container| Container::read(container, status));
        let enabled = annotation("dapr.io/enabled").unwrap_or_default().trim().to_lowercase();
        let asks = matches!(enabled.as_str(), "true" | "t" | "yes" | "y" | "on" | "1");
        let sidecar = container.as_ref().filter(|container| container.name == SIDECAR);
        let app_id = sidecar.and_then(|sidecar| sidecar.flag("--app-id")).or(annotation("dapr.io/app-id"));
        let is_ready = condition(status, "Ready").is_some_and(|ready| ready["status"] == "True");
        let obstacle = (!is_ready).then(|| Obstacle::of(status));
        let changed = condition(status, "Ready").and_then(|ready| time(&ready["lastTransitionTime"]));
        let job = items(&metadata["ownerReferences"]).iter().find(|owner| owner["kind"] == "Job");
        Some(Self {
            namespace: text(&metadata["namespace"]).into(),
            name: name.into(),
            is_ours: metadata["labels"]["dapr.io/implementation"] == "rust",
            app_id: (asks || sidecar.is_some()).then(|| app_id.unwrap_or(name).into()),
            address: status["podIP"].as_str().map(Into::into),
            is_ready,
            since: changed.or(time(&metadata["creationTimestamp"])),
            start_time: start_time(&pod["spec"]),
            labels: metadata["labels"].clone(),
            job: job.map(|job| text(&job["name"]).into()),
            has_done_its_work: job.is_some() && has_app_succeeded(status),
            trouble: obstacle.as_ref().map(ToString::to_string),
            obstacle,
            skipped: annotation("sidecar-injector.dapr.io/skipped").map(Into::into),
            container,
        })
    }

    /// The same for the pods of apps only.
    pub fn of_app(pod: &Value) -> Option<Self> {
        Self::read(pod).filter(|pod| pod.app_id.is_some())
    }

    /// "namespace/name".
    pub fn path(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    pub fn version(&self) -> Option<&str> {
        self.container.as_ref()?.version.as_deref()
    }

    /// Its container of Dapr, if that runs.
    pub fn running(&self) -> Option<&Container> {
        self.container.as_ref().filter(|container| container.is_running)
    }
}

impl Container {
    fn read(container: &Value, pod_status: &Value) -> Self {
        let name = text(&container["name"]);
        let status = named(pod_status, ["containerStatuses", "initContainerStatuses"], name).unwrap_or(&Value::Null);
        let anchors = named(container, ["env"], "DAPR_TRUST_ANCHORS").map(|variable| text(&variable["value"]));
        let port = |field: &Value| u16::try_from(field.as_u64()?).ok();
        let exit = Exit::of(status);
        let token =
            named(container, ["env"], "DAPR_API_TOKEN").and_then(|variable| variable["valueFrom"].get("secretKeyRef"));
        let metrics = named(container, ["ports"], if name == SIDECAR { "dapr-metrics" } else { "metrics" });
        Self {
            name: name.into(),
            version: tag(text(&container["image"])).map(Into::into),
            arguments: ["command", "args"]
                .iter()
                .flat_map(|list| items(&container[list]))
                .map(|argument| text(argument).into())
                .collect(),
            anchors: Certificate::from_pem(anchors.unwrap_or_default().as_bytes()),
            is_running: status["state"]["running"].is_object(),
            restarts: status["restartCount"].as_u64().unwrap_or_default(),
            is_ready: status["ready"] == true,
            started: time(&status["state"]["running"]["startedAt"]),
            has_exited: status["ready"] != true && exit.is_some(),
            exit,
            api_token: token.map(|secret| (text(&secret["name"]).into(), text(&secret["key"]).into())),
            memory_limit: container["resources"]["limits"]["memory"].as_str().map(Into::into),
            health_port: port(&container["readinessProbe"]["httpGet"]["port"]).unwrap_or(8080),
            metrics_port: metrics.and_then(|named| port(&named["containerPort"])),
        }
    }

    /// The value of `--name value` or `--name=value`.
    pub fn flag(&self, name: &str) -> Option<&str> {
        self.arguments.iter().enumerate().rev().find_map(|(at, argument)| match argument.strip_prefix(name)? {
            "" => self.arguments.get(at + 1).map(String::as_str),
            rest => rest.strip_prefix('='),
        })
    }

    pub fn port(&self, flag: &str, default: u16) -> u16 {
        self.flag(flag).and_then(|port| port.parse().ok()).unwrap_or(default)
    }

    /// The port on which a sidecar is called by others.
    pub fn internal_port(&self) -> u16 {
        self.port("--dapr-internal-grpc-port", 50_002)
    }

    /// The port for probes and metadata, which needs no API token.
    pub fn public_port(&self) -> u16 {
        self.port("--dapr-public-port", 3501)
    }

    pub fn app_port(&self) -> Option<u16> {
        Some(self.port("--app-port", 0)).filter(|port| *port > 0)
    }

    pub fn has_switch(&self, name: &str) -> bool {
        self.arguments.iter().any(|argument| matches!(argument.strip_prefix(name), Some("" | "=true")))
    }
}

fn named<'a, const N: usize>(parent: &'a Value, lists: [&str; N], name: &str) -> Option<&'a Value> {
    lists.into_iter().flat_map(|list| items(&parent[list])).find(|item| item["name"] == name)
}

pub fn condition<'a>(status: &'a Value, kind: &str) -> Option<&'a Value> {
    items(&status["conditions"]).iter().find(|condition| condition["type"] == kind)
}

/// A container that needs longer than its liveness or startup probe allows is restarted.
fn start_time(spec: &Value) -> SignedDuration {
    let of_container = |container: &Value| {
        let field = |probe: &str, name: &str, default| container[probe][name].as_i64().unwrap_or(default);
        let delay = |probe| field(probe, "initialDelaySeconds", 0);
        let tries =
            field("startupProbe", "failureThreshold", 3).saturating_mul(field("startupProbe", "periodSeconds", 10));
        let startup =
            if container["startupProbe"].is_object() { delay("startupProbe").saturating_add(tries) } else { 0 };
        startup.max(delay("readinessProbe")).max(delay("livenessProbe"))
    };
    let of_app = items(&spec["containers"]).iter().filter(|container| container["name"] != SIDECAR);
    SignedDuration::from_secs(of_app.map(of_container).max().unwrap_or_default())
}

fn has_app_succeeded(status: &Value) -> bool {
    let mut of_app = items(&status["containerStatuses"]).iter().filter(|one| one["name"] != SIDECAR).peekable();
    of_app.peek().is_some() && of_app.all(|one| one["state"]["terminated"]["exitCode"] == 0)
}

fn tag(image: &str) -> Option<&str> {
    let name = image.split('@').next()?.rsplit('/').next()?;
    name.split_once(':').map(|(_, tag)| tag)
}

impl Exit {
    fn of(container: &Value) -> Option<Self> {
        let end = ["state", "lastState"]
            .into_iter()
            .map(|state| &container[state]["terminated"])
            .find(|end| end.is_object())?;
        Some(Self {
            code: end["exitCode"].as_i64().unwrap_or_default(),
            // The second is the runtime's message if the limit is too low even for the start.
            is_out_of_memory: end["reason"] == "OOMKilled" || text(&end["message"]).contains("OOM-killed"),
            at: time(&end["finishedAt"]),
            start_error: (end["reason"] == "StartError").then(|| quote(text(&end["message"]))),
        })
    }
}

impl Obstacle {
    /// A sidecar that has failed is blamed first, because many apps exit without it.
    fn of(status: &Value) -> Self {
        if let Some(scheduled) = condition(status, "PodScheduled").filter(|scheduled| scheduled["status"] == "False") {
            return Self::NoNode(quote(text(&scheduled["message"])));
        }
        let all = items(&status["initContainerStatuses"]).iter().chain(items(&status["containerStatuses"]));
        let unready: Vec<_> = all.filter(|container| container["ready"] != true).collect();
        let stopped =
            unready.iter().filter_map(|container| Self::of_container(container)).min_by_key(|one| match one {
                Self::Exited { container, exit, is_running: false, .. } if container == SIDECAR && exit.code != 0 => 0,
                Self::Waits { reason, .. } if reason == "PodInitializing" => 3,
                Self::Exited { is_running: true, container, .. } if container != SIDECAR => 2,
                _ => 1,
            });
        stopped.unwrap_or_else(|| Self::NotReady(unready.first().map(|container| text(&container["name"]).into())))
    }

    fn of_container(status: &Value) -> Option<Self> {
        let (container, waiting) = (text(&status["name"]).to_owned(), &status["state"]["waiting"]);
        match (Exit::of(status), waiting["reason"].as_str()) {
            (Some(exit), None | Some("CrashLoopBackOff" | "RunContainerError")) => {
                let restarts = status["restartCount"].as_u64().and_then(|number| number.try_into().ok()).unwrap_or(0);
                Some(Self::Exited { container, exit, restarts, is_running: status["state"]["running"].is_object() })
            }
            (_, reason) => {
                Some(Self::Waits { container, reason: reason?.into(), message: waiting["message"].as_str().map(quote) })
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
        assert_eq!(Pod::of_app(&pod).unwrap().app_id.as_deref(), Some("web"));
    }

    #[test]
    fn pods_that_have_ended_or_do_not_use_dapr_are_left_out() {
        let mut ended = sample::pod("web-1", "web");
        ended["status"]["phase"] = json!("Succeeded");
        let other = json!({"metadata": {"name": "a", "annotations": {"dapr.io/enabled": "false"}}});
        assert!(Pod::of_app(&ended).is_none() && Pod::of_app(&other).is_none());
    }

    #[test]
    fn the_port_of_a_registry_and_a_digest_are_no_tag() {
        let tags = ["host:5000/daprd", "host:5000/daprd:1.18.3@sha256:ab", "daprd@sha256:ab"].map(tag);
        assert_eq!(tags, [None, Some("1.18.3"), None]);
    }

    #[test]
    fn the_container_that_stopped_is_blamed_before_one_that_is_not_ready() {
        let status = json!({"containerStatuses": [
            {"name": "app", "ready": false, "state": {"running": {}}},
            {"name": "daprd", "ready": false, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
             "lastState": {"terminated": {"exitCode": 1}}},
        ]});
        assert_eq!(Obstacle::of(&status).to_string(), "daprd exited with 1");
    }
}
