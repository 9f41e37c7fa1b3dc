//! Helpers that derive a pod's readiness, its controller, and the tag of an image.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};

/// Whether the pod has the condition `Ready`, which it may still have while it is terminating.
pub fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| &status.conditions).flatten();
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// The owner that controls a pod or another object.
pub fn controller_of(metadata: &ObjectMeta) -> Option<&OwnerReference> {
    metadata.owner_references.iter().flatten().find(|owner| owner.controller == Some(true))
}

/// The tag in the reference of an image, if it has one.
pub fn image_tag(image: &str) -> Option<&str> {
    Some(image.split('@').next()?.rsplit('/').next()?.split_once(':')?.1)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_port_of_a_registry_and_a_digest_are_no_tag() {
        let tags = ["host:5000/daprd", "host:5000/daprd:1.18.3@sha256:ab", "daprd@sha256:ab"].map(super::image_tag);
        assert_eq!(tags, [None, Some("1.18.3"), None]);
    }
}
