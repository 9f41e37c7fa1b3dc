//! Limits the size of pods, and of the containers that Components add to them.
//!
//! An item of a list can take a hundred times the memory of its text, and the API server validates a pod only after the
//! injector has seen it. The limits are above every pod that a cluster can run.

use rules::count_values;

use super::components::ComponentResource;
use super::pod::Pod;

/// Values in all lists and objects. A pod with 1,000 environment variables has about 7,000.
const MAX_VALUES: usize = 100_000;
const MAX_CONTAINERS: usize = 1_000;
/// Bytes of all annotations. The same limit as in Kubernetes.
const MAX_ANNOTATIONS: usize = 256 << 10;
/// Bytes of all containers that the Components of a namespace declare. They are parsed for each pod that needs one.
const MAX_COMPONENTS: usize = 1 << 20;
/// Values in these containers. One has about 50.
const MAX_COMPONENT_VALUES: usize = 20_000;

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
}

/// Checks a valid JSON text before it is parsed.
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
    if containers().map(String::len).sum::<usize>() > MAX_COMPONENTS {
        return Err(TooLarge::Components);
    }
    let count = containers().map(|container| count_values(container)).sum::<usize>();
    if count > MAX_COMPONENT_VALUES { Err(TooLarge::ComponentValues) } else { Ok(()) }
}
