//! Evicts a pod, within its disruption budgets.

use std::time::Duration;

use informer::is_missing;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Preconditions};
use kube::api::PostParams;
use kube::{Api, Client};
use serde_json::Value;
use tokio::time::timeout;

/// The result of [`try_to_evict`].
#[derive(Debug, PartialEq, Eq)]
pub enum Attempt {
    Evicted,
    /// The pod was deleted or replaced meanwhile.
    Gone,
    /// With the message of a disruption budget, a policy or the API server.
    Refused(String),
    /// The pod may or may not be evicted.
    Unanswered,
}

/// Never deletes the pod instead.
pub async fn try_to_evict(client: &Client, namespace: &str, name: &str, uid: &str, limit: Duration) -> Attempt {
    match timeout(limit, evict(client, namespace, name, Some(uid.to_owned()))).await {
        Ok(Ok(())) => Attempt::Evicted,
        Ok(Err(kube::Error::Api(status))) if status.code == 409 || is_missing(&status, name) => Attempt::Gone,
        Ok(Err(kube::Error::Api(status))) => Attempt::Refused(status.message),
        Ok(Err(_)) | Err(_) => Attempt::Unanswered,
    }
}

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
