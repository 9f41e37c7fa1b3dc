//! Reads facts about a sidecar from the full JSON of its pod: image tag, flags, IP addresses and state. The
//! operator's watch of pods delivers only their metadata, so callers fetch the full pod when they need these facts.

use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s_openapi::jiff::Timestamp;
use rules::sidecar::annotations::{CONFIG, ENABLED};
use rules::sidecar::pod::SIDECAR_NAME;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::app_configuration::{DaprPod, dapr_pod};
use super::sidecar_version::SidecarVersion;

/// A pod on which Dapr is enabled, or whose own spec runs `daprd`, as the pods of Dapr Shared do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppPod {
    pub name: String,
    pub dapr_pod: DaprPod,
    /// The pod's IP addresses. Empty until the kubelet has reported them, which may be after the sidecar's first call.
    pub addresses: Vec<IpAddr>,
    /// Tag of the sidecar's image.
    pub tag: Option<String>,
    pub life: Life,
    /// Whether the pod is terminating.
    pub is_deleted: bool,
    /// Whether the sidecar's container is in the state `running`.
    pub runs_sidecar: bool,
    pub has_ready_sidecar: bool,
    /// The last exit of the sidecar.
    pub exit: Option<Box<Exit>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Exit {
    pub exit_code: i32,
    reason: Option<String>,
    pub finished_at: Option<Timestamp>,
}

impl std::fmt::Display for Exit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.reason.as_deref() {
            Some("OOMKilled") => f.write_str("ran out of memory"),
            _ => write!(f, "exited with {}", self.exit_code),
        }
    }
}

/// The uid and readiness of a pod. A sidecar that has lost its connection to placement counts as stranded only while
/// the same pod exists and is ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Life {
    pub uid: String,
    /// Whether the pod is ready and is not being deleted.
    pub is_ready: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pod {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: String,
    uid: String,
    annotations: BTreeMap<String, String>,
    deletion_timestamp: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    containers: Option<Vec<Container>>,
    init_containers: Option<Vec<Container>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Container {
    name: String,
    image: String,
    command: Vec<String>,
    args: Vec<String>,
    env: Vec<Variable>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Variable {
    name: String,
    value: Option<String>,
}

impl Container {
    /// The words of the container's command line. Arguments are split at whitespace, to cover scripts as in
    /// `sh -c "daprd …"`.
    fn words(&self) -> impl Iterator<Item = &str> {
        self.command.iter().chain(&self.args).flat_map(|argument| argument.split_whitespace())
    }

    fn runs_daprd(&self) -> bool {
        let is_daprd = |path: &str| {
            path.rsplit('/').next().is_some_and(|last| last.split([':', '@', '.']).next() == Some(SIDECAR_NAME))
        };
        is_daprd(&self.image) || self.words().any(is_daprd)
    }

    /// The value of the first `--config` flag. A value such as `$(NAME)` is looked up in the container's `env`, and
    /// gives `None` if the pod spec has no literal value for that variable.
    fn configuration(&self) -> Option<&str> {
        let mut words = self.words().flat_map(|word| word.splitn(2, '='));
        words.find(|word| matches!(*word, "--config" | "-config"))?;
        let value = words.next()?.trim_matches(['"', '\'']);
        let Some(name) = value.strip_prefix('$') else { return Some(value) };
        self.env.iter().rfind(|variable| variable.name == name.trim_matches(['(', ')', '{', '}']))?.value.as_deref()
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    container_statuses: Option<Vec<ContainerStatus>>,
    init_container_statuses: Option<Vec<ContainerStatus>>,
    #[serde(default, rename = "podIPs")]
    addresses: Vec<Address>,
    conditions: Option<Vec<Condition>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContainerStatus {
    name: String,
    ready: bool,
    state: ContainerState,
    last_state: ContainerState,
}

#[derive(Default, Deserialize)]
struct ContainerState {
    running: Option<IgnoredAny>,
    terminated: Option<Exit>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: String,
    status: String,
}

#[derive(Deserialize)]
struct Address {
    ip: IpAddr,
}

impl AppPod {
    /// Whether `address` is one of the pod's IP addresses.
    pub fn is_at(&self, address: Option<IpAddr>) -> bool {
        address.is_some_and(|address| self.addresses.contains(&address))
    }

    /// Whether the sidecar is daprd 1.18.0 or 1.18.1, which ignore every change of an actor state store.
    pub fn keeps_its_actor_store(&self) -> bool {
        let version = self.tag.as_deref().and_then(|tag| tag.trim_start_matches('v').split('-').next());
        matches!(version, Some("1.18.0" | "1.18.1"))
    }

    /// Parses the JSON of a pod. Returns `None` if that fails, or if the pod neither enables Dapr nor runs `daprd`.
    ///
    /// A `--config` flag of `daprd` is trusted like the annotation `dapr.io/config`, because the same author writes
    /// both.
    pub fn read(json: &str) -> Option<Self> {
        let Pod { mut metadata, spec, status } = serde_json::from_str(json).ok()?;
        let containers = || spec.containers.iter().chain(&spec.init_containers).flatten();
        let sidecar =
            containers().find(|it| it.name == SIDECAR_NAME).or_else(|| containers().find(|it| it.runs_daprd()));
        if let Some(sidecar) = sidecar {
            metadata.annotations.insert(ENABLED.key.into(), "true".into());
            metadata.annotations.extend(sidecar.configuration().map(|name| (CONFIG.key.into(), name.into())));
        }
        let tag = sidecar.and_then(|sidecar| literals::pod::image_tag(&sidecar.image));
        let is_ready = status.conditions.iter().flatten().any(|it| it.r#type == "Ready" && it.status == "True");
        let life = Life { uid: metadata.uid, is_ready: is_ready && metadata.deletion_timestamp.is_none() };
        let mut states = status.container_statuses.into_iter().chain(status.init_container_statuses).flatten();
        let ContainerStatus { ready, state, last_state, .. } =
            states.find(|it| sidecar.is_some_and(|sidecar| sidecar.name == it.name)).unwrap_or_default();
        Some(Self {
            life,
            is_deleted: metadata.deletion_timestamp.is_some(),
            runs_sidecar: state.running.is_some(),
            has_ready_sidecar: ready,
            exit: state.terminated.or(last_state.terminated).map(Box::new),
            dapr_pod: dapr_pod(&metadata.name, &metadata.annotations)?,
            name: metadata.name,
            addresses: status.addresses.iter().map(|address| address.ip).collect(),
            tag: tag.map(ToOwned::to_owned),
        })
    }
}

/// Determines the version of the sidecar that calls from `address`, from the image tags of its app's `pods`. If several
/// pods may be the caller and their versions differ, the result is `Unknown`, or `V1_19` if all have at least 1.19.
///
/// `watched` is the number of the app's pods that the operator's watch knows. `pods` may be incomplete, because a list
/// by label misses pods without the injector's label. So the version is unknown if no pod has the address and `watched`
/// exceeds the length of `pods`.
pub fn version_at(address: Option<IpAddr>, pods: &[AppPod], watched: usize) -> SidecarVersion {
    let is_found = pods.iter().any(|pod| pod.is_at(address));
    if !is_found && watched > pods.len() {
        return SidecarVersion::Unknown;
    }
    // Pods without a reported address stay candidates even after a match: a new pod may have taken over the address of
    // one that has just ended.
    let candidates = pods.iter().filter(|pod| !is_found || pod.is_at(address) || pod.addresses.is_empty());
    let versions = candidates.map(|pod| SidecarVersion::of_tag(pod.tag.as_deref()));
    versions.reduce(SidecarVersion::or).unwrap_or(SidecarVersion::Unknown)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::SidecarVersion::{Later, Unknown, V1_18, V1_19};
    use super::*;

    /// `pod`: the tag of a native sidecar and the last number of its address, as in `1.19.0 7`.
    fn pod(pod: &str) -> AppPod {
        let mut words = pod.split(' ');
        let sidecar = json!({ "name": "daprd", "image": format!("daprd:{}", words.next().unwrap()) });
        let addresses: Vec<_> = words.map(|number| json!({ "ip": format!("10.0.0.{number}") })).collect();
        let pod = json!({
            "metadata": { "name": "p", "annotations": { "dapr.io/enabled": "true" } },
            "spec": { "containers": [{ "name": "app", "image": "app:1.19" }], "initContainers": [sidecar] },
            "status": { "podIPs": addresses },
        });
        AppPod::read(&pod.to_string()).unwrap()
    }

    #[test]
    fn the_flags_of_a_sidecar_that_was_not_injected_name_its_configuration() {
        for (args, wanted) in [
            (json!(["/daprd", "--mode=kubernetes", "--config=a"]), Some("a")),
            (json!(["./daprd", "-config", "a,b", "-config", "c"]), Some("a")),
            (json!(["sh", "-c", "exec daprd --config \"${SHOWN}\""]), Some("shown")),
            (json!(["daprd.exe", "--config=$(HIDDEN)"]), Some("annotated")),
            (json!(["/app", "--config=a"]), None),
        ] {
            let env = json!([{ "name": "SHOWN", "value": "shown" }, { "name": "HIDDEN", "valueFrom": {} }]);
            let pod = json!({
                "metadata": { "name": "p", "annotations": { "dapr.io/config": "annotated" } },
                "spec": { "containers": [{ "name": "shared", "image": "mirror:1.19.0", "args": args, "env": env }] },
            });
            let pod = AppPod::read(&pod.to_string());
            assert_eq!(pod.as_ref().and_then(|pod| pod.dapr_pod.configuration()), wanted, "{args}");
        }
    }

    #[test]
    fn a_version_is_known_only_if_every_pod_that_may_be_the_caller_has_it() {
        for (pods, watched, expected) in [
            (&["1.19.0 1", "1.18.3 2"][..], 3, V1_19),
            (&["1.18.3 1", "1.19.0 2"], 2, V1_18),
            (&["1.19.0 1", "1.18.3"], 2, Unknown),
            (&["1.19.0", "1.18.3 2"], 2, Unknown),
            (&["1.19.0", "1.20.1 2"], 2, V1_19),
            (&["1.20.1"], 0, Later),
            (&["1.19.0 2"], 2, Unknown),
            (&["latest 1"], 1, Unknown),
            (&[], 0, Unknown),
        ] {
            let read: Vec<_> = pods.iter().copied().map(pod).collect();
            assert_eq!(version_at(Some([10, 0, 0, 1].into()), &read, watched), expected, "{pods:?}");
        }
    }
}
