//! The facts of a pod that matter for Dapr.

use serde_json::Value;

use super::certificate::Certificate;
use super::service::Role;
use super::words::{items, text};

const SIDECAR: &str = "daprd";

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
    /// Why it is not ready, as far as Kubernetes tells.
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
    pub restarts: u64,
    /// Whether it is not ready and has exited, so that its log tells why.
    pub has_exited: bool,
    pub health_port: u16,
    pub metrics_port: Option<u16>,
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
        Some(Self {
            namespace: text(&metadata["namespace"]).into(),
            name: name.into(),
            is_ours: metadata["labels"]["dapr.io/implementation"] == "rust",
            app_id: (asks || sidecar.is_some()).then(|| app_id.unwrap_or(name).into()),
            address: status["podIP"].as_str().map(Into::into),
            is_ready,
            trouble: (!is_ready).then(|| trouble(status)),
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
        let has_ended = |state: &str| status[state]["terminated"].is_object();
        Self {
            name: name.into(),
            version: tag(text(&container["image"])).map(Into::into),
            arguments: items(&container["args"]).iter().map(|argument| text(argument).into()).collect(),
            anchors: Certificate::from_pem(anchors.unwrap_or_default().as_bytes()),
            is_running: status["state"]["running"].is_object(),
            restarts: status["restartCount"].as_u64().unwrap_or_default(),
            has_exited: status["ready"] != true && (has_ended("state") || has_ended("lastState")),
            health_port: port(&container["readinessProbe"]["httpGet"]["port"]).unwrap_or(8080),
            metrics_port: named(container, ["ports"], "metrics").and_then(|named| port(&named["containerPort"])),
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

    pub fn has_switch(&self, name: &str) -> bool {
        self.arguments.iter().any(|argument| matches!(argument.strip_prefix(name), Some("" | "=true")))
    }
}

fn named<'a, const N: usize>(parent: &'a Value, lists: [&str; N], name: &str) -> Option<&'a Value> {
    lists.into_iter().flat_map(|list| items(&parent[list])).find(|item| item["name"] == name)
}

fn condition<'a>(status: &'a Value, kind: &str) -> Option<&'a Value> {
    items(&status["conditions"]).iter().find(|condition| condition["type"] == kind)
}

fn tag(image: &str) -> Option<&str> {
    let name = image.split('@').next()?.rsplit('/').next()?;
    name.split_once(':').map(|(_, tag)| tag)
}

fn trouble(status: &Value) -> String {
    if let Some(scheduled) = condition(status, "PodScheduled").filter(|scheduled| scheduled["status"] == "False") {
        return format!("has no node: {}", text(&scheduled["message"]));
    }
    let all = || items(&status["initContainerStatuses"]).iter().chain(items(&status["containerStatuses"]));
    let stopped = all().filter(|container| container["ready"] != true).find_map(|container| {
        let (name, waiting) = (text(&container["name"]), &container["state"]["waiting"]);
        let ends = [&container["state"]["terminated"], &container["lastState"]["terminated"]];
        match (ends.into_iter().find(|end| end.is_object()), waiting["reason"].as_str()) {
            (Some(end), None | Some("CrashLoopBackOff")) if end["reason"] == "OOMKilled" => {
                Some(format!("{name} ran out of memory"))
            }
            (Some(end), None | Some("CrashLoopBackOff")) => Some(format!("{name} exited with {}", end["exitCode"])),
            (_, Some(reason)) => Some(match waiting["message"].as_str() {
                Some(message) => format!("{name} waits, {reason}: {message}"),
                None => format!("{name} waits, {reason}"),
            }),
            (None, None) => None,
        }
    });
    let unready = || all().find(|container| container["ready"] != true).map(|container| text(&container["name"]));
    stopped.or_else(|| unready().map(|name| format!("{name} runs, but is not ready"))).unwrap_or("not ready".into())
}

/// The reason for an exit in the last lines of a log: the message and error of the last line that tells of a failure.
pub fn last_words(log: &str) -> Option<String> {
    let lines = || log.lines().rev().map(str::trim).filter(|line| !line.is_empty());
    let has_level = |line: &str, level| {
        [format!("level={level}"), format!("\"level\":\"{level}\"")].iter().any(|mark| line.contains(mark))
    };
    let line = ["fatal", "error"].into_iter().find_map(|level| lines().find(|line| has_level(line, level)));
    let line = line.or_else(|| lines().next())?;
    let json = serde_json::from_str::<Value>(line).ok();
    let field = |name: &str| {
        if let Some(json) = &json {
            return json[name].as_str().map(String::from);
        }
        let quoted = &line[line.find(&format!(" {name}=\""))? + name.len() + 2..];
        serde_json::Deserializer::from_str(quoted).into_iter::<String>().next()?.ok()
    };
    let parts: Vec<String> = ["msg", "error"].into_iter().filter_map(field).collect();
    let words = if parts.is_empty() { line.to_owned() } else { parts.join(": ") };
    Some(words.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(500).collect())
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
        assert_eq!(trouble(&status), "daprd exited with 1");
    }

    #[test]
    fn the_last_words_are_those_of_the_failure_in_both_formats() {
        let plain = "time=\"t\" level=fatal msg=\"no \\\"store\\\"\" error=\"refused\" a=b\nlevel=info msg=\"bye\"\n";
        assert_eq!(last_words(plain).unwrap(), "no \"store\": refused");
        assert_eq!(last_words("{\"level\":\"fatal\",\"msg\":\"a\\nb\"}\n").unwrap(), "a b");
        assert_eq!(last_words("one\npanic: two\n\n").unwrap(), "panic: two");
        assert_eq!(last_words("\n"), None);
    }
}
