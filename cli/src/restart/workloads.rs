//! Reads and restarts workloads, and asks the injector by dry runs.

use std::fmt::Debug;

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, PartialObjectMeta, Patch, PatchParams, PostParams};
use kube::core::NamespaceResourceScope;
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::cluster::Cluster;
use crate::core::restart::controller::Controller;
use crate::core::restart::target::{Name, Target};
use crate::core::seen::{Seen, Unseen};
use crate::failure::unseen;

/// Objects in one answer to a list.
const PAGE: u32 = 500;
/// Flux removes the fields of other managers that it takes for kubectl, which would restart the workload again.
const FIELD_MANAGER: &str = "flux-client-side-apply";

fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(
    cluster: &Cluster,
    namespace: Option<&str>,
) -> Api<K> {
    let client = || cluster.client.clone();
    namespace.map_or_else(|| Api::all(client()), |namespace| Api::namespaced(client(), namespace))
}

async fn ask<T>(cluster: &Cluster, request: impl Future<Output = kube::Result<T>>) -> Seen<T> {
    cluster.in_time(async { request.await.map_err(|error| unseen(&error)) }).await
}

async fn list<K: Clone + Debug + DeserializeOwned + Resource>(
    cluster: &Cluster,
    api: Api<K>,
    labels: Option<&str>,
) -> Seen<Vec<K>> {
    let mut params = ListParams { label_selector: labels.map(Into::into), ..ListParams::default().limit(PAGE) };
    let mut objects = Vec::new();
    loop {
        let page = ask(cluster, api.list(&params)).await?;
        objects.extend(page.items);
        params.continue_token = page.metadata.continue_.filter(|next| !next.is_empty());
        if params.continue_token.is_none() {
            return Ok(objects);
        }
    }
}

/// Without their controllers. `labels`: a selector for their pods.
pub async fn targets(cluster: &Cluster, namespace: Option<&str>, labels: Option<&str>) -> Seen<Vec<Target>> {
    let pods = list::<Pod>(cluster, api(cluster, namespace), labels).await?;
    let sets = list::<PartialObjectMeta<ReplicaSet>>(cluster, api(cluster, namespace), None).await?;
    Ok(Target::all(pods, &sets.into_iter().map(|set| set.metadata).collect::<Vec<_>>()))
}

/// `None` for a kind that cannot be restarted.
pub async fn controller(cluster: &Cluster, name: &Name) -> Seen<Option<Controller>> {
    let (namespace, object) = (Some(name.namespace.as_str()), &name.object);
    Ok(Some(match name.kind.as_str() {
        "Deployment" => ask(cluster, api::<Deployment>(cluster, namespace).get(object)).await?.into(),
        "StatefulSet" => ask(cluster, api::<StatefulSet>(cluster, namespace).get(object)).await?.into(),
        "DaemonSet" => ask(cluster, api::<DaemonSet>(cluster, namespace).get(object)).await?.into(),
        _ => return Ok(None),
    }))
}

/// The controller is read first, so that the pods are no older than its status.
pub async fn target(cluster: &Cluster, name: &Name) -> Seen<Target> {
    let controller = controller(cluster, name).await?;
    let all = targets(cluster, Some(&name.namespace), None).await?;
    let pods = all.into_iter().find(|target| target.name == *name).map(|target| target.pods).unwrap_or_default();
    Ok(Target { name: name.clone(), pods, controller })
}

/// The pod as the API server would create it now, after all webhooks.
pub async fn preview(cluster: &Cluster, target: &Target) -> Seen<Pod> {
    let params = PostParams { dry_run: true, ..PostParams::default() };
    ask(cluster, api::<Pod>(cluster, Some(&target.name.namespace)).create(&params, &target.preview())).await
}

/// As `kubectl rollout restart` does.
pub async fn restart(cluster: &Cluster, name: &Name) -> Seen<()> {
    let annotations = json!({"kubectl.kubernetes.io/restartedAt": jiff::Timestamp::now()});
    let patch = Patch::Merge(json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}));
    let params = PatchParams { field_manager: Some(FIELD_MANAGER.into()), ..PatchParams::default() };
    let (namespace, object) = (Some(name.namespace.as_str()), &name.object);
    match name.kind.as_str() {
        "Deployment" => {
            ask(cluster, api::<Deployment>(cluster, namespace).patch(object, &params, &patch)).await.map(drop)
        }
        "StatefulSet" => {
            ask(cluster, api::<StatefulSet>(cluster, namespace).patch(object, &params, &patch)).await.map(drop)
        }
        "DaemonSet" => {
            ask(cluster, api::<DaemonSet>(cluster, namespace).patch(object, &params, &patch)).await.map(drop)
        }
        kind => Err(Unseen::Failed(format!("a {kind} cannot be restarted"))),
    }
}
