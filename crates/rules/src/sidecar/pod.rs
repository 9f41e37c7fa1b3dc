//! A partial model of a pod, with only the fields that the injector reads. All other fields are skipped when parsing,
//! so they may have any shape.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{ContainerPort, Toleration};
use literals::is_truthy;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// Name of the sidecar's container, by which the control plane and the CLI recognize it.
pub const SIDECAR_NAME: &str = "daprd";

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Pod {
    #[serde(deserialize_with = "or_null")]
    pub metadata: Metadata,
    #[serde(deserialize_with = "or_null")]
    pub spec: Spec,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    /// The pod's name. Empty if the API server is to generate it from `generateName`.
    #[serde(deserialize_with = "or_null")]
    pub name: String,
    /// All annotations of the pod, by their full key, such as `dapr.io/app-id`.
    #[serde(deserialize_with = "or_null")]
    pub annotations: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_null")]
    pub labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_null")]
    pub owner_references: Vec<Owner>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Owner {
    /// Group and version, such as `apps/v1`.
    #[serde(deserialize_with = "or_null")]
    pub api_version: String,
    #[serde(deserialize_with = "or_null")]
    pub kind: String,
    #[serde(deserialize_with = "or_null")]
    pub name: String,
    #[serde(deserialize_with = "or_null")]
    pub uid: String,
    /// Whether this owner is the pod's controller, which creates and deletes it.
    #[serde(deserialize_with = "or_null")]
    pub controller: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    #[serde(deserialize_with = "or_null")]
    pub containers: Vec<Container>,
    #[serde(deserialize_with = "or_null")]
    pub init_containers: Vec<Container>,
    #[serde(deserialize_with = "or_null")]
    pub volumes: BTreeSet<Named>,
    #[serde(deserialize_with = "or_null")]
    pub tolerations: Vec<Toleration>,
    #[serde(deserialize_with = "or_null")]
    pub os: Named,
    #[serde(deserialize_with = "or_null")]
    pub node_selector: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_null")]
    pub host_network: bool,
    pub dns_policy: Option<Box<RawValue>>,
    pub automount_service_account_token: Option<bool>,
    pub security_context: Option<PodSecurity>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct PodSecurity {
    #[serde(deserialize_with = "or_null")]
    pub sysctls: Vec<Named>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Container {
    #[serde(deserialize_with = "or_null")]
    pub name: String,
    #[serde(deserialize_with = "or_null")]
    pub env: Vec<Named>,
    #[serde(deserialize_with = "or_null")]
    pub volume_mounts: Vec<Mount>,
    ports: Option<Box<RawValue>>,
    command: Option<Box<RawValue>>,
    args: Option<Box<RawValue>>,
}

impl Container {
    /// The ports that the container declares. Empty if the field `ports` is missing or malformed.
    pub fn ports(&self) -> Vec<ContainerPort> {
        self.ports.as_ref().and_then(|ports| serde_json::from_str(ports.get()).ok()).unwrap_or_default()
    }

    /// Whether `command` or `args` contains `word` as a substring. This searches the raw JSON, so `word` must have no
    /// characters that JSON escapes.
    pub fn mentions(&self, word: &str) -> bool {
        self.command.iter().chain(&self.args).any(|words| words.get().contains(word))
    }

    /// Whether the container mounts some other volume at `path`, and does not mount `volume` anywhere.
    pub fn has_other_volume_at(&self, path: &str, volume: &str) -> bool {
        let mounts = &self.volume_mounts;
        mounts.iter().any(|mount| mount.mount_path == path) && mounts.iter().all(|mount| mount.name != volume)
    }
}

/// An object of which only the name is needed.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default)]
pub struct Named {
    #[serde(deserialize_with = "or_null")]
    pub name: String,
}

impl Borrow<str> for Named {
    fn borrow(&self) -> &str {
        &self.name
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Mount {
    #[serde(deserialize_with = "or_null")]
    pub name: String,
    #[serde(deserialize_with = "or_null")]
    pub mount_path: String,
}

/// Operating system of a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Os {
    Linux,
    Windows,
    /// The pod names no operating system, or one that is neither Linux nor Windows.
    Unknown,
}

/// A `deserialize_with` function that reads `null` as the default value, because Kubernetes treats `null` like a
/// missing field.
pub fn or_null<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

impl Pod {
    /// The value of an annotation. `key` is the full key, such as `dapr.io/app-id`.
    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.metadata.annotations.get(key).map(String::as_str)
    }

    pub fn os(&self) -> Os {
        let selected = self.spec.node_selector.get("kubernetes.io/os");
        match Some(&self.spec.os.name).filter(|name| !name.is_empty()).or(selected).map(String::as_str) {
            Some("linux") => Os::Linux,
            Some("windows") => Os::Windows,
            _ => Os::Unknown,
        }
    }

    /// All containers of the pod: first the ordinary ones, then the init containers.
    pub fn all_containers(&self) -> impl Iterator<Item = &Container> {
        self.spec.containers.iter().chain(&self.spec.init_containers)
    }

    pub fn has_sidecar(&self) -> bool {
        self.all_containers().any(|container| container.name == SIDECAR_NAME)
    }

    /// Whether an owner of the pod has this kind.
    pub fn is_owned_by(&self, kind: &str) -> bool {
        self.metadata.owner_references.iter().any(|owner| owner.kind == kind)
    }

    pub fn has_volume(&self, name: &str) -> bool {
        self.spec.volumes.contains(name)
    }
}

/// Value of the annotation `dapr.io/enabled`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Enabled {
    /// `true`, ignoring case.
    Yes,
    /// A value such as `yes` or `1`, which the operator interprets as true, but the injector does not.
    Almost(String),
    /// Missing, or any other value.
    No,
}

impl Enabled {
    /// Reads `dapr.io/enabled` from the JSON of a pod. Nothing else is parsed, because a pod that asks for no sidecar
    /// must be accepted whatever its other fields contain.
    pub fn of(json: &RawValue) -> serde_json::Result<Self> {
        let head: Head = serde_json::from_str(json.get())?;
        let value = head.metadata.annotations.enabled;
        Ok(match value.as_str() {
            yes if yes.eq_ignore_ascii_case("true") => Self::Yes,
            almost if is_truthy(almost) => Self::Almost(value),
            _ => Self::No,
        })
    }
}

/// The built-in kinds of controllers, which the injector can verify: API version, kind, and resource name in URLs.
pub const CONTROLLERS: [(&str, &str, &str); 5] = [
    ("apps/v1", "DaemonSet", "daemonsets"),
    ("apps/v1", "ReplicaSet", "replicasets"),
    ("apps/v1", "StatefulSet", "statefulsets"),
    ("batch/v1", "Job", "jobs"),
    ("v1", "ReplicationController", "replicationcontrollers"),
];

impl Owner {
    /// The owner reference with `controller: true` in the JSON of a pod. Nothing else is parsed, because the pod is not
    /// validated yet.
    pub fn controller_of(json: &RawValue) -> Option<Self> {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Owned {
            #[serde(deserialize_with = "or_null")]
            metadata: OwnedMetadata,
        }
        #[derive(Default, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        struct OwnedMetadata {
            #[serde(deserialize_with = "or_null")]
            owner_references: Vec<Owner>,
        }
        let owned: Owned = serde_json::from_str(json.get()).ok()?;
        owned.metadata.owner_references.into_iter().find(|owner| owner.controller)
    }
}

/// A pod reduced to its annotation `dapr.io/enabled`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Head {
    #[serde(deserialize_with = "or_null")]
    metadata: HeadMetadata,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HeadMetadata {
    #[serde(deserialize_with = "or_null")]
    annotations: HeadAnnotations,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HeadAnnotations {
    #[serde(rename = "dapr.io/enabled", deserialize_with = "or_null")]
    enabled: String,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn enabled(pod: &serde_json::Value) -> Enabled {
        Enabled::of(&RawValue::from_string(pod.to_string()).unwrap()).unwrap()
    }

    #[test]
    fn enabled_means_true_in_any_case_and_nothing_else() {
        let pod = |value: &str| json!({"metadata": {"annotations": {"dapr.io/enabled": value}}});
        for yes in ["true", "TRUE", "True"] {
            assert_eq!(enabled(&pod(yes)), Enabled::Yes);
        }
        for almost in ["yes", "1", " true", "on"] {
            assert_eq!(enabled(&pod(almost)), Enabled::Almost(almost.to_owned()));
        }
        for no in ["", "false", "0"] {
            assert_eq!(enabled(&pod(no)), Enabled::No);
        }
    }

    #[test]
    fn a_pod_without_the_annotation_may_be_of_any_form() {
        for pod in [
            json!({}),
            json!({"metadata": null, "spec": 5}),
            json!({"metadata": {"annotations": null, "labels": [1]}}),
            json!({"metadata": {"annotations": {"other": 5}}, "spec": {"containers": "many"}}),
        ] {
            assert_eq!(enabled(&pod), Enabled::No, "{pod}");
        }
    }
}
