//! Resource requests and limits of the sidecar.
//!
//! If one of the four annotations for CPU and memory is invalid, all four are ignored. The installation's defaults
//! apply only if the annotations set nothing. The two are never mixed, because a default limit could be lower than the
//! pod's request.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{EnvVar, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use literals::quantity::{self, NotAQuantity};

use super::env::plain;
use super::options::ContainerOptions;

/// The variable with Go's soft memory limit, near which it collects garbage more often. Go does not read the
/// container's memory limit by itself.
const GO_MEM_LIMIT: &str = "GOMEMLIMIT";
/// `GOMEMLIMIT` as a fraction of the container's memory limit. The remainder is for memory that Go does not count, such
/// as the program's code.
const GO_SHARE: f64 = 0.9;

/// The sidecar's requests and limits: from the pod's annotations, or else from `default`.
pub fn resources(options: &ContainerOptions<'_>, default: Option<&ResourceRequirements>) -> ResourceRequirements {
    let annotated = annotated(options).ok().filter(|found| *found != ResourceRequirements::default());
    annotated.or_else(|| default.cloned()).unwrap_or_default()
}

/// The variable `GOMEMLIMIT` for a sidecar with these resources. `None` if it has no memory limit, or if `env` already
/// sets the variable.
pub fn go_mem_limit(resources: &ResourceRequirements, env: &[EnvVar]) -> Option<EnvVar> {
    let bytes = (quantity::parse(&resources.limits.as_ref()?.get("memory")?.0).ok()? * GO_SHARE).floor();
    // In Kubernetes a limit of 0 means no limit, and Go does not start if the number exceeds 63 bits.
    let is_needed = (1.0..9e18).contains(&bytes) && env.iter().all(|variable| variable.name != GO_MEM_LIMIT);
    is_needed.then(|| plain(GO_MEM_LIMIT, &bytes.to_string()))
}

fn annotated(options: &ContainerOptions<'_>) -> Result<ResourceRequirements, NotAQuantity> {
    Ok(ResourceRequirements {
        requests: quantities(options.cpu_request, options.memory_request)?,
        limits: quantities(options.cpu_limit, options.memory_limit)?,
        ..ResourceRequirements::default()
    })
}

fn quantities(cpu: Option<&str>, memory: Option<&str>) -> Result<Option<BTreeMap<String, Quantity>>, NotAQuantity> {
    let mut found = BTreeMap::new();
    for (resource, value) in [("cpu", cpu), ("memory", memory)] {
        if let Some(value) = value {
            quantity::parse(value)?;
            found.insert(resource.to_owned(), Quantity(value.to_owned()));
        }
    }
    Ok((!found.is_empty()).then_some(found))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::annotations::CPU_REQUEST;
    use crate::core::options::Options;
    use crate::core::pod::Pod;

    fn requirements(cpu: &str) -> ResourceRequirements {
        let cpu = BTreeMap::from([("cpu".to_owned(), Quantity(cpu.to_owned()))]);
        ResourceRequirements { requests: Some(cpu), ..ResourceRequirements::default() }
    }

    fn chosen(annotation: Option<&str>, default: Option<&str>) -> ResourceRequirements {
        let mut pod = Pod::default();
        let pair = annotation.map(|value| (CPU_REQUEST.key.to_owned(), value.to_owned()));
        pod.metadata.annotations = pair.into_iter().collect();
        resources(&Options::of(&pod).container, default.map(requirements).as_ref())
    }

    #[test]
    fn the_default_applies_only_to_a_pod_that_gives_nothing_usable() {
        assert_eq!(chosen(None, Some("100m")), requirements("100m"));
        assert_eq!(chosen(Some(""), Some("100m")), requirements("100m"));
        assert_eq!(chosen(Some("2"), Some("100m")), requirements("2"));
        assert_eq!(chosen(Some("bad"), Some("100m")), requirements("100m"));
        assert_eq!(chosen(None, None), ResourceRequirements::default());
    }
}
