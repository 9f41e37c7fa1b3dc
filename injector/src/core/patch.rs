//! Converts an [`Injection`], the plan of what a pod gets, into a JSON patch for that pod.
//!
//! The patch has only `add` operations in a fixed order, so the same pod always gets the same bytes. It never rewrites
//! a whole container or a list that has items, so fields that the injector does not know survive. List indices refer to
//! the incoming pod. They stay valid because new items are appended, and insertions before existing items come last in
//! the patch.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::api::core::v1::{EnvVar, Sysctl, Volume, VolumeMount};
use serde::Serialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use super::plan::{Components, Injection, Place};
use super::pod::{Container, Pod};

const LABELS: &str = "/metadata/labels";
const VOLUMES: &str = "/spec/volumes";
const SECURITY: &str = "/spec/securityContext";
const CONTAINERS: &str = "/spec/containers";
const INIT_CONTAINERS: &str = "/spec/initContainers";

/// A JSON patch, which may be empty.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(transparent)]
pub struct Patch {
    /// The operations as serialized JSON, because a tree of JSON values would need a hash table for each object.
    operations: Vec<Box<RawValue>>,
}

#[derive(Serialize)]
struct Operation<T> {
    op: &'static str,
    path: String,
    value: T,
}

impl Patch {
    /// Appends an operation that adds an annotation. The pod must already have `metadata.annotations`, or the patch
    /// fails.
    #[must_use]
    pub fn annotated(mut self, key: &str, value: &str) -> Self {
        self.add(format!("/metadata/annotations/{}", key.replace('/', "~1")), value);
        self
    }

    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    /// The patch as base64-encoded JSON, which is its format in an admission response.
    #[expect(clippy::missing_panics_doc, reason = "plain JSON can always be written")]
    pub fn to_base64(&self) -> String {
        let json = serde_json::to_vec(self).expect("a patch holds plain JSON");
        STANDARD.encode(json)
    }

    fn add(&mut self, path: impl Into<String>, value: impl Serialize) {
        let operation = to_raw_value(&Operation { op: "add", path: path.into(), value });
        self.operations.push(operation.expect("Kubernetes types have text keys and plain numbers"));
    }
}

pub fn patch(pod: &Pod, injection: &Injection) -> Patch {
    let mut patch = Patch::default();
    if pod.spec.containers.is_empty() {
        patch.add(CONTAINERS, json!([]));
    }
    if pod.metadata.labels.is_empty() {
        patch.add(LABELS, json!({}));
    }
    let has_volumes = add_volumes(&mut patch, pod, &injection.volumes);
    // Inserting the sidecar at an index shifts the containers after it, so that must be done last.
    let inserted_at = if let Place::InitContainers(index) = injection.place { index } else { None };
    if inserted_at.is_none() {
        add_sidecar(&mut patch, pod, injection);
    }
    patch.add(format!("{LABELS}/dapr.io~1sidecar-injected"), "true");
    patch.add(format!("{LABELS}/dapr.io~1app-id"), injection.app_id.as_str());
    patch.add(format!("{LABELS}/dapr.io~1metrics-enabled"), injection.metrics.to_string());
    let is_component = |container: &Container| {
        injection.components.as_ref().is_some_and(|found| found.names.contains(&container.name))
    };
    // Init containers that start after the sidecar can use it, so they get the same variables and mount as the app.
    let served = || places(INIT_CONTAINERS, &pod.spec.init_containers).skip(inserted_at.unwrap_or(usize::MAX));
    let containers = || places(CONTAINERS, &pod.spec.containers).chain(served());
    let applications = || containers().filter(|(_, container)| !is_component(container));
    for (path, container) in applications() {
        add_env(&mut patch, &path, container, &injection.app_env);
    }
    if let Some(mount) = &injection.app_mount {
        for (path, container) in applications() {
            add_mount(&mut patch, &path, container, mount);
        }
    }
    if let Some(components) = &injection.components {
        add_components(&mut patch, pod, components, has_volumes);
    }
    add_sysctls(&mut patch, pod, &injection.sysctls);
    if inserted_at.is_some() {
        add_sidecar(&mut patch, pod, injection);
    }
    patch
}

/// Each container of a list with its JSON path.
fn places<'a>(list: &'static str, containers: &'a [Container]) -> impl Iterator<Item = (String, &'a Container)> {
    containers.iter().enumerate().map(move |(at, container)| (format!("{list}/{at}"), container))
}

/// Adds those of the `new` volumes that the pod lacks. Returns whether `spec.volumes` exists after that.
fn add_volumes(patch: &mut Patch, pod: &Pod, new: &[Volume]) -> bool {
    if pod.spec.volumes.is_empty() {
        if !new.is_empty() {
            patch.add(VOLUMES, new);
        }
        return !new.is_empty();
    }
    for volume in new.iter().filter(|volume| !pod.has_volume(&volume.name)) {
        patch.add(format!("{VOLUMES}/-"), volume);
    }
    true
}

fn add_sysctls(patch: &mut Patch, pod: &Pod, new: &[Sysctl]) {
    match &pod.spec.security_context {
        _ if new.is_empty() => {}
        None => patch.add(SECURITY, json!({ "sysctls": new })),
        Some(security) if security.sysctls.is_empty() => patch.add(format!("{SECURITY}/sysctls"), new),
        Some(_) => new.iter().for_each(|sysctl| patch.add(format!("{SECURITY}/sysctls/-"), sysctl)),
    }
}

/// Adds the containers of pluggable components, and then the sidecar. They come first because the sidecar looks for
/// their sockets only at its start.
fn add_sidecar(patch: &mut Patch, pod: &Pod, injection: &Injection) {
    let (list, index) = match injection.place {
        Place::Containers => (CONTAINERS, None),
        Place::InitContainers(index) => (INIT_CONTAINERS, index),
    };
    if list == INIT_CONTAINERS && pod.spec.init_containers.is_empty() {
        patch.add(INIT_CONTAINERS, json!([]));
    }
    let path = |number: usize| index.map_or_else(|| format!("{list}/-"), |index| format!("{list}/{}", index + number));
    let components = injection.components.as_ref().map(|components| components.additions.containers.as_slice());
    let components = components.unwrap_or_default();
    for (number, component) in components.iter().enumerate() {
        let mut component = component.clone();
        if list == INIT_CONTAINERS {
            component.insert("restartPolicy".to_owned(), "Always".into());
        }
        patch.add(path(number), component);
    }
    patch.add(path(components.len()), &injection.container);
}

fn add_env(patch: &mut Patch, path: &str, container: &Container, new: &[EnvVar]) {
    let path = format!("{path}/env");
    let existing = &container.env;
    if existing.is_empty() {
        patch.add(path, new);
        return;
    }
    for variable in new {
        if existing.iter().all(|found| found.name != variable.name) {
            patch.add(format!("{path}/-"), variable);
        }
    }
}

fn add_mount(patch: &mut Patch, path: &str, container: &Container, new: &VolumeMount) {
    let path = format!("{path}/volumeMounts");
    let existing = &container.volume_mounts;
    if existing.is_empty() {
        patch.add(path, [new]);
    } else if existing.iter().all(|found| found.mount_path != new.mount_path && found.name != new.name) {
        patch.add(format!("{path}/-"), new);
    }
}

/// Adds the volumes of pluggable components, and gives the pod's own component containers the sockets folder.
///
/// `has_volumes` says whether `spec.volumes` exists after the operations so far. Upstream checks the incoming pod
/// instead, and so overwrites the volumes that it has just added.
fn add_components(patch: &mut Patch, pod: &Pod, components: &Components, has_volumes: bool) {
    if !has_volumes {
        patch.add(VOLUMES, [&components.volume]);
    } else if !pod.has_volume(&components.volume.name) {
        patch.add(format!("{VOLUMES}/-"), &components.volume);
    }
    let all = places(CONTAINERS, &pod.spec.containers).chain(places(INIT_CONTAINERS, &pod.spec.init_containers));
    for (path, container) in all.filter(|(_, container)| components.names.contains(&container.name)) {
        add_env(patch, &path, container, &components.env);
        add_mount(patch, &path, container, &components.mount);
    }
    for volume in &components.additions.volumes {
        patch.add(format!("{VOLUMES}/-"), volume);
    }
}
