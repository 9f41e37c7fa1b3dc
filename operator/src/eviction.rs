//! Evicts a pod, within its disruption budgets.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Preconditions};
use kube::api::PostParams;
use kube::{Api, Client};
use serde_json::Value;

/// The request names the UID, so a new pod of the same name is never evicted.
pub async fn evict(client: &Client, namespace: &str, name: &str, uid: Option<String>) -> kube::Result<()> {
    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    // `Api::evict` of this version of kube puts the precondition where the API server ignores it.
    let eviction = Eviction {
        metadata: ObjectMeta { name: Some(name.into()), namespace: Some(namespace.into()), ..ObjectMeta::default() },
        delete_options: Some(DeleteOptions {
            preconditions: Some(Preconditions { uid, resource_version: None }),
            ..DeleteOptions::default()
        }),
    };
    api.create_subresource::<_, Value>("eviction", name, &PostParams::default(), &eviction).await.map(drop)
}
