//! Prepares the containers of pluggable components for injection. A Component resource declares its container as JSON
//! in the annotation `dapr.io/component-container`.
//!
//! Declared containers keep all their fields, including ones that this code does not know. An invalid declaration is
//! skipped, so that one bad Component does not block all pods of its namespace.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Volume;
use rules::sidecar::COMPONENT_SOCKETS_VOLUME;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::annotations::COMPONENT_CONTAINER;
use super::app_id::SidecarAppId;
use super::env::sockets_folder;
use super::finding::{Effect, PodFinding, Problem};
use super::parse::canonical_names;
use super::pod::{self, Metadata, Pod, SIDECAR_NAME, or_null};
use super::volumes::{empty_dir, mount};

/// The fields of a Kubernetes container. Keys of a declaration that differ from one only in case get this spelling.
const FIELDS: [&str; 24] = [
    "name",
    "image",
    "command",
    "args",
    "workingDir",
    "ports",
    "envFrom",
    "env",
    "resources",
    "resizePolicy",
    "restartPolicy",
    "volumeMounts",
    "volumeDevices",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
    "lifecycle",
    "terminationMessagePath",
    "terminationMessagePolicy",
    "imagePullPolicy",
    "securityContext",
    "stdin",
    "stdinOnce",
    "tty",
];
/// Longest allowed name of a container.
const MAX_NAME: usize = 63;

/// The fields of a Component that the injector reads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ComponentResource {
    pub name: String,
    /// The JSON of the container that serves the Component, from its annotation.
    pub container: Option<String>,
    /// IDs of the apps that may use the Component; empty means all.
    pub scopes: Vec<String>,
}

impl ComponentResource {
    /// Parses the JSON of a Component, and returns `None` if it declares no container. The `spec`, which may have 1.5
    /// MiB, is skipped.
    pub fn read(json: &str) -> Option<Self> {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Component {
            #[serde(deserialize_with = "or_null")]
            metadata: Metadata,
            #[serde(deserialize_with = "or_null")]
            scopes: Vec<String>,
        }
        let Component { mut metadata, scopes } = serde_json::from_str(json).ok()?;
        let container = metadata.annotations.remove(COMPONENT_CONTAINER)?;
        Some(Self { name: metadata.name, container: Some(container), scopes })
    }
}

/// The containers of pluggable components to add to a pod, and the volumes that they need.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Additions {
    pub containers: Vec<Map<String, Value>>,
    /// An `emptyDir` for each volume that the containers mount and the pod lacks.
    pub volumes: Vec<Volume>,
}

/// A container that a Component declares: all its JSON in `fields`, and a typed view of the fields that the injector
/// needs in `read`.
#[derive(Debug)]
pub struct Declared {
    fields: Map<String, Value>,
    read: pod::Container,
}

impl Declared {
    fn parse(json: &str) -> serde_json::Result<Self> {
        let fields = canonical_names(serde_json::from_str(json)?, &FIELDS);
        let read = serde_json::from_value(Value::Object(fields.clone()))?;
        Ok(Self { fields, read })
    }

    fn append(&mut self, list: &str, items: impl IntoIterator<Item = impl Serialize>) {
        let entry = self.fields.entry(list).or_insert(Value::Null);
        let mut all = entry.take().as_array_mut().map(std::mem::take).unwrap_or_default();
        all.extend(items.into_iter().map(|item| json!(item)));
        *entry = all.into();
    }
}

/// Parses the containers of the Components that are in scope for `app_id`. Of several with the same image, only the
/// first is kept. An invalid declaration is skipped and added to `findings`.
pub fn injectable(
    app_id: &SidecarAppId,
    components: &[ComponentResource],
    findings: &mut Vec<PodFinding>,
) -> Vec<Declared> {
    let mut images = BTreeSet::new();
    let mut containers = Vec::new();
    let in_scope = |scopes: &[String]| scopes.is_empty() || scopes.iter().any(|scope| scope == app_id.as_str());
    for component in components.iter().filter(|component| in_scope(&component.scopes)) {
        let Some(json) = component.container.as_deref().filter(|json| !json.is_empty()) else {
            continue;
        };
        let mut container = match Declared::parse(json) {
            Ok(container) => container,
            Err(error) => {
                let problem = Problem::malformed(json, format!("a container: {error}"));
                findings.push(PodFinding::new(format!("Component {}", component.name), problem, Effect::Ignored));
                continue;
            }
        };
        let image = container.fields.get("image").map(Value::to_string).unwrap_or_default();
        if !images.insert(image) {
            continue;
        }
        if container.read.name.is_empty() {
            // Unlike a Component, a container cannot have dots in its name.
            container.read.name = component.name.replace('.', "-");
        }
        containers.push(container);
    }
    containers
}

/// Prepares `containers` for the pod: gives each a unique name and a mount of the sockets `folder`, and collects the
/// volumes that the pod lacks. A container is skipped if the pod already has one of that name and lists it in `own`,
/// its `dapr.io/pluggable-components`.
pub fn additions(pod: &Pod, containers: Vec<Declared>, own: &BTreeSet<String>, folder: &str) -> Additions {
    let mut taken: BTreeSet<String> = pod.all_containers().map(|container| container.name.clone()).collect();
    let is_brought = |name: &String| own.contains(name) && pod.all_containers().any(|found| found.name == *name);
    taken.insert(SIDECAR_NAME.to_owned());
    let mut declared = BTreeSet::new();
    let mut additions = Additions::default();
    for mut container in containers.into_iter().filter(|container| !is_brought(&container.read.name)) {
        for mount in &container.read.volume_mounts {
            let known = mount.name == COMPONENT_SOCKETS_VOLUME || pod.has_volume(&mount.name);
            if !known && declared.insert(mount.name.clone()) {
                additions.volumes.push(empty_dir(&mount.name));
            }
        }
        let name = free_name(&container.read.name, &taken);
        container.fields.insert("name".to_owned(), name.as_str().into());
        taken.insert(name);
        container.append("env", sockets_folder(folder));
        container.append("volumeMounts", [mount(COMPONENT_SOCKETS_VOLUME, folder)]);
        additions.containers.push(container.fields);
    }
    additions
}

/// Returns `name`, with a suffix such as `-2` if another container already has that name.
fn free_name(name: &str, taken: &BTreeSet<String>) -> String {
    let numbered = (2..).map(|number| {
        let end = format!("-{number}");
        let begin: String = name.chars().take(MAX_NAME - end.len()).collect();
        begin + &end
    });
    let mut names = std::iter::once(name.to_owned()).chain(numbered);
    names.find(|name| !taken.contains(name)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_declaration_is_reported_only_to_the_apps_in_its_scopes() {
        let broken = ComponentResource { name: "db".into(), container: Some("{".into()), scopes: vec!["cart".into()] };
        for (app, reported) in [("cart", 1), ("mail", 0)] {
            let pod: Pod = serde_json::from_value(json!({"metadata": {"name": app}})).unwrap();
            let mut findings = Vec::new();
            injectable(&SidecarAppId::of(&pod).unwrap(), std::slice::from_ref(&broken), &mut findings);
            assert_eq!(findings.len(), reported, "{app}");
        }
    }
}
