//! Cleans up the Jobs, RBAC objects and other resources of the chart's two upgrade hooks, which Helm does not always
//! remove.

use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams};
use kube::core::GroupVersionKind;
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

use super::requests::deleted;

const RBAC: &str = "rbac.authorization.k8s.io";
/// API group and kind of the objects that give a hook its RBAC permissions in the namespace.
const RIGHTS: [(&str, &str); 3] = [("", "ServiceAccount"), (RBAC, "Role"), (RBAC, "RoleBinding")];
/// Name of the Job of the hook that runs after the upgrade, and of its ServiceAccount, Role and RoleBinding.
const FINISH: &str = "dapr-upgrade-finish";

fn api(client: &Client, namespace: &str, (group, kind): (&str, &str)) -> Api<DynamicObject> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind));
    if kind.starts_with("Cluster") {
        Api::all_with(client.clone(), &resource)
    } else {
        Api::namespaced_with(client.clone(), namespace, &resource)
    }
}

/// Makes the Job of the `finish` hook the owner of its ServiceAccount, Role and RoleBinding, so that Kubernetes deletes
/// them with it. If Helm deleted them, it would do so as soon as it gives up waiting, and the hook, which is still
/// running, would then lack the permissions to handle a rollback.
pub async fn hand_rights_to(client: &Client, namespace: &str, job_uid: &str) {
    let owner = json!({ "apiVersion": "batch/v1", "kind": "Job", "name": FINISH, "uid": job_uid });
    let patch = Patch::Merge(json!({ "metadata": { "ownerReferences": [owner] } }));
    for kind in RIGHTS {
        if let Err(error) = api(client, namespace, kind).patch(FINISH, &PatchParams::default(), &patch).await {
            eprintln!("warning: {} {FINISH} will stay until `kubectl dapr upgrade finish`: {error}", kind.1);
        }
    }
}

/// Deletes the Jobs and other objects that the hooks have left, because a Job whose pod starts late would disturb the
/// release again. Failures are only printed as warnings.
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
