//! What an answer depends on, besides the review.

use std::collections::BTreeMap;

use super::allowed_users::AllowedUsers;
use super::components::ComponentResource;
use super::defaults::NamespaceDefaults;
use super::installation::Installation;

/// Input for the answer to any review.
#[derive(Debug, Clone, Copy)]
pub struct ReviewContext<'a> {
    pub installation: &'a Installation,
    /// Users that may have sidecars injected.
    pub allowed_users: &'a AllowedUsers,
    /// PEM. `None` until the injector has its certificate.
    pub trust_anchors: Option<&'a str>,
    pub token_volume: TokenVolume,
    pub cluster: &'a ClusterState,
    pub ownership: Ownership,
    /// Whether the patch may exceed [`ORDINARY_PATCH`](super::size::ORDINARY_PATCH).
    pub may_be_large: bool,
}

/// Whether a review may learn anything about the Components of its namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ownership {
    /// It may not, because it could be forged.
    Unverified,
    /// It may, because the pod's [controller](super::controller) exists.
    Verified,
    /// It may not, but the pod stands for those of a workload, which will have a controller.
    Template,
}

/// The objects of the cluster that sidecars depend on.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClusterState {
    /// `None` until the system Configuration was read.
    pub mtls: Option<Mtls>,
    /// Components with a container, by namespace.
    pub components: BTreeMap<String, Vec<ComponentResource>>,
    /// Whether `components` covers all namespaces, so that a missing one has no Components.
    pub has_all_components: bool,
    /// Default annotations by Namespace. `None` until Namespaces were listed; empty if that is forbidden.
    pub namespaces: Option<BTreeMap<String, NamespaceDefaults>>,
}

impl ClusterState {
    /// `None` if the Components of this namespace are unknown.
    pub fn components_of(&self, namespace: &str) -> Option<&[ComponentResource]> {
        let found = self.components.get(namespace).map(Vec::as_slice);
        found.or(self.has_all_components.then_some(&[]))
    }

    /// `None` if the Namespace sets no defaults, or is unknown.
    pub fn defaults_of(&self, namespace: &str) -> Option<&NamespaceDefaults> {
        self.namespaces.as_ref()?.get(namespace)
    }
}

/// Input for the sidecar of one pod, besides the pod itself.
#[derive(Debug, Clone, Copy)]
pub struct PodContext<'a> {
    pub installation: &'a Installation,
    /// Namespace of the pod.
    pub namespace: &'a str,
    /// PEM text for the sidecar's variable `DAPR_TRUST_ANCHORS`.
    pub trust_anchors: &'a str,
    pub mtls: Mtls,
    pub token_volume: TokenVolume,
    /// Components of the pod's namespace; empty unless the pod asks for them.
    pub components: &'a [ComponentResource],
}

/// Whether sidecars use mTLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mtls {
    /// Also if the system Configuration does not exist, or was never read.
    #[default]
    On,
    /// Only if the Configuration has `spec.mtls.enabled: false`.
    Off,
}

/// Whether sidecars get a volume with a token for sentry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenVolume {
    /// The injector has a token itself, so the cluster can project them.
    Project,
    Omit,
}
