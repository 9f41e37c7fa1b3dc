//! Reads from a pod which controller owns it, so that the injector can verify that this controller exists.
//!
//! Any pod can reach the webhook's port and send a forged admission review for any namespace. But a sender cannot know
//! the UID of a controller that it may not read. So naming an existing controller with its UID proves access to that
//! namespace.

use literals::names::is_subdomain;
use serde_json::value::RawValue;

use super::pod::{CONTROLLERS, Owner};

/// The kinds in `CONTROLLERS`, as text for messages.
pub const KIND_NAMES: &str = "ReplicaSet, StatefulSet, DaemonSet, Job or ReplicationController";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Controller {
    /// Group and version, such as `batch/v1`.
    pub api_version: &'static str,
    pub kind: &'static str,
    /// The name in API paths, such as `jobs`.
    pub plural: &'static str,
    pub namespace: String,
    pub name: String,
    /// The controller's UID. It is random, so only users who may read the controller or its pods know it.
    pub uid: String,
}

impl Controller {
    /// Reads the controller from the pod's `ownerReferences`. `None` if it has none of a built-in kind, or if the
    /// namespace, name or UID is malformed.
    pub fn of(namespace: &str, pod: &RawValue) -> Option<Self> {
        let owner = Owner::controller_of(pod)?;
        let is_its = |(api_version, kind, _): &&(_, _, _)| owner.api_version == *api_version && owner.kind == *kind;
        let (api_version, kind, plural) = *CONTROLLERS.iter().find(is_its)?;
        let can_exist = [namespace, &owner.name, &owner.uid].into_iter().all(is_subdomain);
        let Owner { name, uid, .. } = owner;
        can_exist.then(|| Self { api_version, kind, plural, namespace: namespace.to_owned(), name, uid })
    }
}
