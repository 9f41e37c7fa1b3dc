//! What Dapr needs of Kubernetes.

use serde_json::Value;

use super::Setup;
use super::verdict::Verdict;
use crate::core::seen::Seen;
use crate::core::words::{count, items, minor_version, text};

const OLDEST: (u32, u32) = (1, 30);
const NEEDS: &str = "docs/install.md#what-it-needs";

/// A kind of object that the chart creates.
#[derive(Clone, Copy, Debug)]
pub struct Right {
    pub group: &'static str,
    pub resource: &'static str,
    pub is_namespaced: bool,
}

pub const RIGHTS: [Right; 8] = [
    Right { group: "apiextensions.k8s.io", resource: "customresourcedefinitions", is_namespaced: false },
    Right { group: "rbac.authorization.k8s.io", resource: "clusterroles", is_namespaced: false },
    Right { group: "rbac.authorization.k8s.io", resource: "clusterrolebindings", is_namespaced: false },
    Right { group: "admissionregistration.k8s.io", resource: "mutatingwebhookconfigurations", is_namespaced: false },
    Right { group: "apps", resource: "deployments", is_namespaced: true },
    Right { group: "apps", resource: "statefulsets", is_namespaced: true },
    Right { group: "", resource: "secrets", is_namespaced: true },
    Right { group: "", resource: "services", is_namespaced: true },
];

/// What only `check --pre` asks.
#[derive(Clone, Debug)]
pub struct Prerequisites {
    /// The resources of [`RIGHTS`] that the user may not create.
    pub denied: Seen<Vec<&'static str>>,
    pub nodes: Seen<Vec<Value>>,
    pub storage_classes: Seen<Vec<Value>>,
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
        denied => Verdict::failed(
            format!("you may not create {}", denied.join(", ")),
            "install as an administrator of the cluster",
            NEEDS,
        ),
    })
}

pub fn nodes(prerequisites: &Prerequisites) -> Verdict {
    let is_usable = |node: &&Value| {
        let is_ready = |condition: &Value| condition["type"] == "Ready" && condition["status"] == "True";
        node["metadata"]["labels"]["kubernetes.io/os"] == "linux"
            && node["spec"]["unschedulable"] != true
            && items(&node["status"]["conditions"]).iter().any(is_ready)
    };
    Verdict::of(&prerequisites.nodes, |nodes| match nodes.iter().filter(is_usable).count() {
        0 => Verdict::failed("no Linux node is ready and schedulable", "add or uncordon one", "docs/support.md"),
        usable => Verdict::ok(format!("{} ready and schedulable", count(usable, "Linux node"))),
    })
}

pub fn storage(prerequisites: &Prerequisites) -> Verdict {
    let is_default =
        |class: &&Value| class["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"] == "true";
    Verdict::of(&prerequisites.storage_classes, |classes| match classes.iter().find(is_default) {
        Some(class) => Verdict::ok(format!("the default StorageClass is {}", text(&class["metadata"]["name"]))),
        None => Verdict::warning(
            "there is no default StorageClass, so the scheduler's pods would get no volumes",
            "mark one as the default, or name one in dapr_scheduler.cluster.storageClassName",
            NEEDS,
        ),
    })
}
