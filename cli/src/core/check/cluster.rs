//! The checks of what Dapr needs from Kubernetes: a supported version, the permissions to install it, a usable node,
//! and a default StorageClass.

use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::storage::v1::StorageClass;

use super::Setup;
use super::verdict::Verdict;
use crate::core::facts::object::{annotation, label, name};
use crate::core::facts::seen::Seen;
use crate::core::output::words::{count, minor_version};

/// The oldest supported version of Kubernetes, as major and minor number.
const OLDEST: (u32, u32) = (1, 30);
const NEEDS: &str = "docs/install.md#what-it-needs";

/// A resource that the chart creates, and that the installing user must therefore be allowed to create.
#[derive(Clone, Copy, Debug)]
pub struct Right {
    pub group: &'static str,
    pub resource: &'static str,
    pub is_namespaced: bool,
}

/// The resource of the admission policy that rejects pods which lack their sidecar. The chart also works without it.
const GUARD: &str = "validatingadmissionpolicies";

pub const RIGHTS: [Right; 9] = [
    Right { group: "apiextensions.k8s.io", resource: "customresourcedefinitions", is_namespaced: false },
    Right { group: "rbac.authorization.k8s.io", resource: "clusterroles", is_namespaced: false },
    Right { group: "rbac.authorization.k8s.io", resource: "clusterrolebindings", is_namespaced: false },
    Right { group: "admissionregistration.k8s.io", resource: "mutatingwebhookconfigurations", is_namespaced: false },
    Right { group: "admissionregistration.k8s.io", resource: GUARD, is_namespaced: false },
    Right { group: "apps", resource: "deployments", is_namespaced: true },
    Right { group: "apps", resource: "statefulsets", is_namespaced: true },
    Right { group: "", resource: "secrets", is_namespaced: true },
    Right { group: "", resource: "services", is_namespaced: true },
];

/// The facts that only `check --pre` gathers, in addition to those of a plain `check`.
#[derive(Clone, Debug)]
pub struct Prerequisites {
    /// The resources of [`RIGHTS`] that the user may not create.
    pub denied: Seen<Vec<&'static str>>,
    pub nodes: Seen<Vec<Node>>,
    pub storage_classes: Seen<Vec<StorageClass>>,
    pub setup: Seen<Setup>,
}

pub fn version(version: &str) -> Verdict {
    if minor_version(version).is_some_and(|found| found < OLDEST) {
        let message = format!("Kubernetes is {version}, supported is {}.{} and newer", OLDEST.0, OLDEST.1);
        return Verdict::failed(message, "upgrade Kubernetes", "docs/support.md");
    }
    Verdict::ok(format!("Kubernetes {version} answers"))
}

pub fn rights(prerequisites: &Prerequisites) -> Verdict {
    Verdict::of(&prerequisites.denied, |denied| match denied.as_slice() {
        [] => Verdict::ok("you may create CRDs, roles, webhooks and workloads"),
        [GUARD] => Verdict::warning(
            format!("you may not create {GUARD}, which the admission policy needs"),
            "ask for that right, or set dapr_sidecar_injector.guard=none, with --reset-then-reuse-values in place of --reuse-values",
            "docs/injector.md#admission-policy",
        ),
        denied => Verdict::failed(
            format!("you may not create {}", denied.join(", ")),
            "install as an administrator of the cluster",
            NEEDS,
        ),
    })
}

pub fn nodes(prerequisites: &Prerequisites) -> Verdict {
    let is_usable = |node: &&Node| {
        let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
        label(&node.metadata, "kubernetes.io/os") == "linux"
            && node.spec.as_ref().is_none_or(|spec| spec.unschedulable != Some(true))
            && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
    };
    Verdict::of(&prerequisites.nodes, |nodes| match nodes.iter().filter(is_usable).count() {
        0 => Verdict::failed("no Linux node is ready and schedulable", "add or uncordon one", "docs/support.md"),
        usable => Verdict::ok(format!("{} ready and schedulable", count(usable, "Linux node"))),
    })
}

pub fn storage(prerequisites: &Prerequisites) -> Verdict {
    let is_default =
        |class: &&StorageClass| annotation(&class.metadata, "storageclass.kubernetes.io/is-default-class") == "true";
    Verdict::of(&prerequisites.storage_classes, |classes| match classes.iter().find(is_default) {
        Some(class) => Verdict::ok(format!("the default StorageClass is {}", name(&class.metadata))),
        None => Verdict::warning(
            "there is no default StorageClass, so the scheduler's pods would get no volumes",
            "mark one as the default, or name one in dapr_scheduler.cluster.storageClassName",
            NEEDS,
        ),
    })
}
