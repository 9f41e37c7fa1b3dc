//! The inputs that the injector's answer depends on besides the admission review itself: the installation's settings,
//! the trust anchors, and the cached state of the cluster.

use std::collections::BTreeMap;

use super::allowed_users::AllowedUsers;
use super::components::ComponentResource;
use super::defaults::NamespaceDefaults;
use super::installation::Installation;

/// Everything that is needed to answer an admission review, besides the review itself.
#[derive(Debug, Clone, Copy)]
pub struct ReviewContext<'a> {
    pub installation: &'a Installation,
    /// Users that may have sidecars injected.
    pub allowed_users: &'a AllowedUsers,
    /// The trust anchors in PEM. `None` until the injector has its certificate.
    pub trust_anchors: Option<&'a str>,
    pub token_volume: TokenVolume,
    pub cluster: &'a ClusterState,
    pub ownership: Ownership,
    /// Whether the patch may exceed [`ORDINARY_PATCH`](super::size::ORDINARY_PATCH).
    pub may_be_large: bool,
}

/// Whether the pod's controller is known to exist. Only then may the answer reveal the default of `dapr.io/env`, or
/// anything about the Components of the pod's namespace, because anybody can send a review that names any namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ownership {
    /// The controller was not looked up, or the lookup failed, so the review may be forged. Components are not used.
    Unverified,
    /// The API server has answered that the pod's controller does not exist. Components are not used.
    Missing,
    /// The pod's [controller](super::controller) exists. Components are used.
    Verified,
    /// The pod was made from a workload's template to give advice. Components are not used, but the lack of a
    /// controller is no problem, because the real pods will have one. The default of `dapr.io/env` is used, because
    /// advice has no patch, and no finding quotes its variables.
    Template,
}

/// The objects of the cluster that sidecars depend on.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClusterState {
    /// The mTLS setting of the system Configuration `daprsystem`. `None` until that was read.
    pub mtls: Option<Mtls>,
    /// The Components that declare the container of a pluggable component, by namespace.
    pub components: BTreeMap<String, Vec<ComponentResource>>,
    /// Whether Components were listed cluster-wide, so that a namespace without an entry in `components` has none.
    pub has_all_components: bool,
    /// The default annotations that each Namespace sets for its pods. `None` until Namespaces were listed; empty if the
    /// injector may not list them.
    pub namespaces: Option<BTreeMap<String, NamespaceDefaults>>,
}

impl ClusterState {
    /// The Components of this namespace that declare a container. `None` if they are unknown, because they were not
    /// listed.
    pub fn components_of(&self, namespace: &str) -> Option<&[ComponentResource]> {
        let found = self.components.get(namespace).map(Vec::as_slice);
        found.or(self.has_all_components.then_some(&[]))
    }

    /// The default annotations of a Namespace. `None` if it sets none, or is unknown.
    pub fn defaults_of(&self, namespace: &str) -> Option<&NamespaceDefaults> {
        self.namespaces.as_ref()?.get(namespace)
    }
}

/// Everything that is needed to build the sidecar of one pod, besides the pod itself.
#[derive(Debug, Clone, Copy)]
pub struct PodContext<'a> {
    pub installation: &'a Installation,
    /// Namespace of the pod.
    pub namespace: &'a str,
    /// PEM text for the sidecar's variable `DAPR_TRUST_ANCHORS`.
    pub trust_anchors: &'a str,
    pub mtls: Mtls,
    pub token_volume: TokenVolume,
    /// The Components of the pod's namespace. Empty unless the pod sets `dapr.io/inject-pluggable-components` and its
    /// controller was verified.
    pub components: &'a [ComponentResource],
}

/// Whether sidecars use mTLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mtls {
    /// The default, which also applies if the system Configuration does not exist, or was never read.
    #[default]
    On,
    /// The system Configuration has `spec.mtls.enabled: false`.
    Off,
}

/// Whether sidecars get a projected service account token, with which they authenticate to sentry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenVolume {
    /// Add the volume. The injector's own pod has a token, which shows that the cluster can project them.
    Project,
    Omit,
}
