//! The Kubernetes requests of the command `restart`: reading workloads and their pods, previewing a new pod in a dry
//! run, and triggering a rollout.

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::collection::Collection;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::restart::controller::{Controller, RESTARTED_AT, RESTARTED_BY_PLUGIN};
use crate::core::restart::target::{self, Name, Target};

/// The field manager for the restart annotations. Flux removes fields whose manager looks like kubectl, which would
/// restart the workload a second time. It keeps the fields of this manager.
const FIELD_MANAGER: Option<&str> = Some("flux-client-side-apply");

/// Lists the pods that mention Dapr, grouped by workload. `labels` is a label selector for the pods. The field
/// `controller` of each result is not filled in yet.
pub async fn targets(cluster: &Cluster, namespace: Option<&str>, labels: Option<&str>) -> Seen<Vec<Target>> {
    let pods =
        cluster.objects::<Pod>(namespace).with_labels(labels.unwrap_or_default()).mentioning_dapr().list(Some).await?;
    let sets = cluster.objects::<ReplicaSet>(namespace).list(|set| Some(set.metadata)).await?;
    Ok(Target::all(pods, &sets))
}

/// The workloads of the same kind and namespace as the named one. `None` for a kind that cannot be restarted.
fn collection(cluster: &Cluster, name: &Name) -> Option<Collection<Value>> {
    let namespace = Some(name.namespace.as_str());
    match name.kind.as_str() {
        "Deployment" => Some(cluster.objects::<Deployment>(namespace).json()),
        "StatefulSet" => Some(cluster.objects::<StatefulSet>(namespace).json()),
        "DaemonSet" => Some(cluster.objects::<DaemonSet>(namespace).json()),
        _ => None,
    }
}

/// Reads the named Deployment, StatefulSet or DaemonSet. `None` for any other kind.
pub async fn controller(cluster: &Cluster, name: &Name) -> Seen<Option<Controller>> {
    let Some(workloads) = collection(cluster, name) else { return Ok(None) };
    let controller = Controller::of(&name.kind, &workloads.get(&name.object).await?);
    controller.map(Some).ok_or_else(|| Unseen::Failed(format!("the answer is no {}", name.kind)))
}

/// Reads one workload with its pods. The workload is read first, so that the list of pods is at least as recent as its
/// status.
pub async fn target(cluster: &Cluster, name: &Name) -> Seen<Target> {
    let controller = controller(cluster, name).await?;
    let all = targets(cluster, Some(&name.namespace), None).await?;
    let pods = all.into_iter().find(|target| target.name == *name).map(|target| target.pods).unwrap_or_default();
    Ok(Target { name: name.clone(), pods, controller })
}

/// Creates a pod of the workload in a dry run, and returns it as the injector and all other webhooks have changed it.
pub async fn preview(cluster: &Cluster, target: &Target) -> Seen<Pod> {
    let pods = || cluster.objects::<Pod>(Some(&target.name.namespace));
    let template = if let Some(controller) = &target.controller {
        controller.template.clone()
    } else {
        // The listed pod has lost the fields that its Rust type lacks. It is used only if it cannot be read again.
        let listed = json!(target.pods.first());
        let name = listed["metadata"]["name"].as_str().ok_or(Unseen::Absent)?;
        target::template_of(pods().json().get(name).await.unwrap_or(listed))
    };
    pods().preview(&target::preview(&template)).await
}

/// Triggers a rollout by setting annotations in the pod template, as `kubectl rollout restart` does.
pub async fn restart(cluster: &Cluster, name: &Name) -> Seen<()> {
    let now = jiff::Timestamp::now();
    let annotations = json!({RESTARTED_AT: now, RESTARTED_BY_PLUGIN: now});
    let patch = &json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
    let workloads = collection(cluster, name).ok_or(Unseen::Failed(format!("a {} cannot be restarted", name.kind)))?;
    workloads.merge_as(FIELD_MANAGER, &name.object, patch).await
}
