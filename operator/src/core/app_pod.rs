//! What a whole pod tells about its sidecar. The watch of pods delivers only their metadata.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::Deserialize;

use super::app_configuration::{DaprPod, dapr_pod};
use super::sidecar_version::{self, SidecarVersion};

/// A pod on which Dapr is enabled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppPod {
    pub name: String,
    pub dapr_pod: DaprPod,
    /// Empty until the kubelet has reported them, which may be after the sidecar's first call.
    pub addresses: Vec<IpAddr>,
    /// Tag of the sidecar's image.
    pub tag: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pod {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    name: String,
    annotations: BTreeMap<String, String>,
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
}

#[derive(Default, Deserialize)]
struct Status {
    #[serde(default, rename = "podIPs")]
    addresses: Vec<Address>,
}

#[derive(Deserialize)]
struct Address {
    ip: IpAddr,
}

impl AppPod {
    /// `None` if Dapr is not enabled on the pod.
    pub fn read(json: &str) -> Option<Self> {
        let Pod { metadata, spec, status } = serde_json::from_str(json).ok()?;
        let containers = spec.containers.iter().chain(&spec.init_containers).flatten();
        let tag = sidecar_version::tag(containers.map(|container| (&*container.name, &*container.image)));
        Some(Self {
            dapr_pod: dapr_pod(&metadata.name, &metadata.annotations)?,
            name: metadata.name,
            addresses: status.addresses.iter().map(|address| address.ip).collect(),
            tag: tag.map(ToOwned::to_owned),
        })
    }
}

/// The version of a sidecar that calls from `address`, by the pods of its app that it may run in.
///
/// `watched`: the number of the app's pods that the watch knows. `pods` lacks those without the injector's label.
pub fn version_at(address: Option<IpAddr>, pods: &[AppPod], watched: usize) -> SidecarVersion {
    let is_at = |pod: &AppPod| address.is_some_and(|address| pod.addresses.contains(&address));
    let is_found = pods.iter().any(is_at);
    if !is_found && watched > pods.len() {
        return SidecarVersion::Unknown;
    }
    // A new pod may have taken over the address of one that has just ended.
    let candidates = pods.iter().filter(|pod| !is_found || is_at(pod) || pod.addresses.is_empty());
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
