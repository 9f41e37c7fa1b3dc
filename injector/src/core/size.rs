//! Limits the size of pods, of the containers that Components add to them, and of their patches.
//!
//! The limits protect the injector's memory: a parsed list item can take a hundred times the size of its text, and the
//! API server validates a pod only after the injector has seen it. Realistic pods stay far below the limits.

use rules::count_values;

use super::components::ComponentResource;
use super::context::PodContext;
use super::options::Options;
use super::pod::Pod;

/// Max number of JSON values in a pod. For comparison, a pod with 1,000 environment variables has about 3,000 to 7,000.
const MAX_VALUES: usize = 100_000;
const MAX_CONTAINERS: usize = 1_000;
/// Max total bytes of a pod's annotations, the same limit as in Kubernetes.
const MAX_ANNOTATIONS: usize = 256 << 10;
/// Max total bytes of the containers that the Components of a namespace declare. All of them are parsed for each pod
/// that asks for pluggable components.
const MAX_COMPONENTS: usize = 1 << 20;
/// Max number of JSON values in the containers that the Components of a namespace declare. A typical container has
/// about 50.
const MAX_COMPONENT_VALUES: usize = 20_000;
/// Max size of a patch in bytes, as estimated by [`check_patch`]. The API server would not store an object of even 3
/// MiB.
pub const MAX_PATCH: usize = 4 << 20;
/// Max estimated size of an ordinary patch, in bytes. It is small enough that every connection can hold such an answer
/// at once, and is enough for 50 containers. Larger patches are built one at a time.
pub const ORDINARY_PATCH: usize = 32 << 10;
/// Estimated bytes of a patch for the variables and mounts of one container, without the paths in them.
const PER_CONTAINER: usize = 512;
/// Estimated bytes of JSON that a patch needs around the text of one variable, mount or value.
const PER_ENTRY: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TooLarge {
    #[error("more than {MAX_VALUES} values")]
    Values,
    #[error("more than {MAX_CONTAINERS} containers")]
    Containers,
    #[error("more than {MAX_ANNOTATIONS} bytes of annotations")]
    Annotations,
    #[error("more than {MAX_COMPONENTS} bytes of containers in the Components of its namespace")]
    Components,
    #[error("more than {MAX_COMPONENT_VALUES} values in the containers in the Components of its namespace")]
    ComponentValues,
    #[error("more than {MAX_CONTAINERS} containers in the Components of its namespace")]
    ComponentContainers,
    #[error("annotations and containers that need a patch of up to {0} bytes, of which {MAX_PATCH} are allowed")]
    Patch(usize),
}

/// Checks the number of values in a pod's JSON text, before it is parsed. The text must be valid JSON.
pub fn check_json(text: &str) -> Result<(), TooLarge> {
    let is_short = text.len() <= MAX_VALUES;
    if is_short || count_values(text) <= MAX_VALUES { Ok(()) } else { Err(TooLarge::Values) }
}

pub fn check(pod: &Pod) -> Result<(), TooLarge> {
    if pod.all_containers().count() > MAX_CONTAINERS {
        return Err(TooLarge::Containers);
    }
    let annotations = pod.metadata.annotations.iter().map(|(key, value)| key.len() + value.len());
    if annotations.sum::<usize>() > MAX_ANNOTATIONS { Err(TooLarge::Annotations) } else { Ok(()) }
}

pub fn check_components(components: &[ComponentResource]) -> Result<(), TooLarge> {
    let containers = || components.iter().flat_map(|component| &component.container);
    if containers().count() > MAX_CONTAINERS {
        return Err(TooLarge::ComponentContainers);
    }
    if containers().map(String::len).sum::<usize>() > MAX_COMPONENTS {
        return Err(TooLarge::Components);
    }
    let count = containers().map(|container| count_values(container)).sum::<usize>();
    if count > MAX_COMPONENT_VALUES { Err(TooLarge::ComponentValues) } else { Ok(()) }
}

/// Estimates the size of the pod's patch without building it, and fails if that exceeds [`MAX_PATCH`]. The result is an
/// upper bound, in bytes, on what the patch needs beyond that of a minimal pod.
///
/// A patch can be far larger than the pod: a socket path is repeated in each container, and a list entry of three bytes
/// in an annotation becomes a JSON object.
pub fn check_patch(pod: &Pod, options: &Options<'_>, context: &PodContext<'_>) -> Result<usize, TooLarge> {
    // Some values are written twice, such as the names of variables.
    let annotations = 2 * pod.metadata.annotations.values().map(|value| escaped_len(value)).sum::<usize>();
    let lists = &options.container;
    let entries = [(lists.env, '='), (lists.env_from_secret, '='), (lists.mounts, ':'), (lists.mounts_rw, ':')];
    let entries = entries.iter().map(|(list, mark)| list.matches(*mark).count()).sum::<usize>();
    let declared = context.components.iter().filter_map(|it| Some((&it.name, it.container.as_ref()?)));
    let declared = declared.map(|(name, json)| name.len() + 2 * json.len() + PER_ENTRY * count_values(json));
    // Each container, including the sidecar, can get the sockets folder three times: in a mount and in two variables.
    let folder = options.components.sockets_folder.unwrap_or(&context.installation.sockets_folder);
    let paths = 3 * escaped_len(folder) + escaped_len(options.api.socket_path.unwrap_or_default());
    let containers = pod.all_containers().count() + context.components.len() + 1;
    let bytes = escaped_len(context.namespace)
        + annotations
        + PER_ENTRY * entries
        + declared.sum::<usize>()
        + containers * (PER_CONTAINER + paths);
    if bytes > MAX_PATCH { Err(TooLarge::Patch(bytes)) } else { Ok(bytes) }
}

/// An upper bound on the length of `text` in bytes when it is escaped as a JSON string.
fn escaped_len(text: &str) -> usize {
    let escaped = |byte| match byte {
        b'"' | b'\\' | b'\n' => 2,
        ..b' ' => 6,
        _ => 1,
    };
    text.bytes().map(escaped).sum()
}
