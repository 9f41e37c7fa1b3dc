//! Reads and restarts workloads, and asks the injector by dry runs.

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

use crate::cluster::Cluster;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::restart::controller::{Controller, RESTARTED_AT, RESTARTED_BY_PLUGIN};
use crate::core::restart::target::{Name, Target};

/// Flux removes the fields of other managers that it takes for kubectl, which would restart the workload again.
const FIELD_MANAGER: Option<&str> = Some("flux-client-side-apply");

/// Without their controllers. `labels`: a selector for their pods.
pub async fn targets(cluster: &Cluster, namespace: Option<&str>, labels: Option<&str>) -> Seen<Vec<Target>> {
    let pods =
        cluster.objects::<Pod>(namespace).with_labels(labels.unwrap_or_default()).mentioning_dapr().list(Some).await?;
    let sets = cluster.objects::<ReplicaSet>(namespace).list(|set| Some(set.metadata)).await?;
    Ok(Target::all(pods, &sets))
}

/// `None` for a kind that cannot be restarted.
pub async fn controller(cluster: &Cluster, name: &Name) -> Seen<Option<Controller>> {
    let (namespace, object) = (Some(name.namespace.as_str()), &name.object);
    Ok(Some(match name.kind.as_str() {
        "Deployment" => cluster.objects::<Deployment>(namespace).get(object).await?.into(),
        "StatefulSet" => cluster.objects::<StatefulSet>(namespace).get(object).await?.into(),
        "DaemonSet" => cluster.objects::<DaemonSet>(namespace).get(object).await?.into(),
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
    cluster.objects::<Pod>(Some(&target.name.namespace)).preview(&target.preview()).await
}

/// As `kubectl rollout restart` does.
pub async fn restart(cluster: &Cluster, name: &Name) -> Seen<()> {
    let now = jiff::Timestamp::now();
    let annotations = json!({RESTARTED_AT: now, RESTARTED_BY_PLUGIN: now});
    let patch = &json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
    let (namespace, object) = (Some(name.namespace.as_str()), &name.object);
    match name.kind.as_str() {
        "Deployment" => cluster.objects::<Deployment>(namespace).merge_as(FIELD_MANAGER, object, patch).await,
        "StatefulSet" => cluster.objects::<StatefulSet>(namespace).merge_as(FIELD_MANAGER, object, patch).await,
        "DaemonSet" => cluster.objects::<DaemonSet>(namespace).merge_as(FIELD_MANAGER, object, patch).await,
        kind => Err(Unseen::Failed(format!("a {kind} cannot be restarted"))),
    }
}
