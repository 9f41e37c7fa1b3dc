//! The Jobs and rights of the chart's hooks, which Helm does not always remove.

use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams};
use kube::core::GroupVersionKind;
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

use super::requests::deleted;

const RBAC: &str = "rbac.authorization.k8s.io";
const RIGHTS: [(&str, &str); 3] = [("", "ServiceAccount"), (RBAC, "Role"), (RBAC, "RoleBinding")];
/// The name of the second hook's Job and rights.
const FINISH: &str = "dapr-upgrade-finish";

fn api(client: &Client, namespace: &str, (group, kind): (&str, &str)) -> Api<DynamicObject> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind));
    if kind.starts_with("Cluster") {
        Api::all_with(client.clone(), &resource)
    } else {
        Api::namespaced_with(client.clone(), namespace, &resource)
    }
}

/// Has Kubernetes delete the second hook's rights with its Job. Helm would delete them as soon as it gives up waiting,
/// and the hook could then not follow a rollback.
pub async fn hand_rights_to(client: &Client, namespace: &str, job_uid: &str) {
    let owner = json!({ "apiVersion": "batch/v1", "kind": "Job", "name": FINISH, "uid": job_uid });
    let patch = Patch::Merge(json!({ "metadata": { "ownerReferences": [owner] } }));
    for kind in RIGHTS {
        if let Err(error) = api(client, namespace, kind).patch(FINISH, &PatchParams::default(), &patch).await {
            eprintln!("warning: {} {FINISH} will stay until `kubectl dapr upgrade finish`: {error}", kind.1);
        }
    }
}

/// Only warns of failures. A Job whose pod starts late would disturb the release again.
pub async fn remove(client: &Client, namespace: &str) {
    let jobs = ["dapr-upgrade-prepare", FINISH].map(|name| (("batch", "Job"), name));
    let others = [
        ("", "ConfigMap"),
        (RBAC, "ClusterRoleBinding"),
        (RBAC, "ClusterRole"),
        ("networking.k8s.io", "NetworkPolicy"),
    ];
    let shared = RIGHTS.into_iter().chain(others).map(|kind| (kind, "dapr-upgrade"));
    for (kind, name) in jobs.into_iter().chain(RIGHTS.map(|kind| (kind, FINISH))).chain(shared) {
        let api = api(client, namespace, kind);
        let removed = match api.get_opt(name).await {
            Ok(Some(object)) if object.annotations().contains_key("helm.sh/hook") => {
                println!("deleting {} {name}", kind.1);
                deleted(api.delete(name, &DeleteParams::background()).await)
            }
            other => other.map(drop),
        };
        if let Err(error) = removed {
            eprintln!("warning: {} {name} may be left: {error}", kind.1);
        }
    }
}
