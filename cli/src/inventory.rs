//! Reads the cluster's objects into an `Inventory`, the input of the rules of `analyze`. A failed read does not fail
//! the command. It is reported as a `Gap`, except that Namespace objects and the Configuration `daprsystem` are just
//! left out.

use futures::StreamExt as _;
use futures::future::join_all;
use rules::{Inventory, Kind, Object};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::collection::resource_of;
use crate::core::facts::resource::{Gap, Resource, Survey};
use crate::core::facts::seen::{Seen, Unseen};

/// Max number of Secrets that are fetched concurrently.
const CONCURRENT: usize = 16;

/// Converts the API server's JSON into an object for the rules. It adds `apiVersion` and `kind`, which the items of a
/// list lack. It drops the large `managedFields`, except in Dapr's resources, where the rules read it.
fn object(kind: Kind, mut json: Value) -> Option<Object> {
    json.get_mut("metadata")?.as_object_mut()?.retain(|field, _| field != "managedFields" || kind.is_dapr());
    json["apiVersion"] = kind.api_version().into();
    json["kind"] = kind.name().into();
    Object::accepted(json, "")
}

async fn list(cluster: &Cluster, kind: Kind, namespace: Option<&str>) -> Seen<Vec<Object>> {
    let all = cluster.json_objects(&resource_of(kind), namespace);
    let wanted = if kind == Kind::Pod { all.mentioning_dapr() } else { all };
    match wanted.list(|json| object(kind, json)).await {
        // A 404 means that the CRD is not installed, so there are no objects of this kind.
        Err(Unseen::Absent) => Ok(Vec::new()),
        listed => listed,
    }
}

async fn get(cluster: &Cluster, kind: Kind, namespace: Option<&str>, name: &str) -> Seen<Option<Object>> {
    cluster.json_objects(&resource_of(kind), namespace).get(name).await.map(|json| object(kind, json))
}

async fn add_namespace(cluster: &Cluster, inventory: &mut Inventory, namespace: Option<&str>) -> Vec<Gap> {
    let lists = join_all(Kind::LISTED.iter().map(|kind| list(cluster, *kind, namespace)));
    let itself = async {
        match namespace {
            Some(name) => get(cluster, Kind::Namespace, None, name).await.map(Vec::from_iter),
            None => list(cluster, Kind::Namespace, None).await,
        }
    };
    let (lists, itself) = tokio::join!(lists, itself);
    let mut gaps = Vec::new();
    for (kind, listed) in Kind::LISTED.iter().zip(lists) {
        match listed {
            Ok(objects) => {
                inventory.mark_listed(*kind, namespace);
                for object in objects {
                    inventory.add(object);
                }
            }
            Err(reason) => gaps.push(Gap { plural: kind.plural(), reason }),
        }
    }
    for object in itself.unwrap_or_default() {
        inventory.add(object);
    }
    gaps
}

/// Fetches the Secrets that the inventory's objects refer to. Only the names of their keys are kept, not the values.
/// Returns a gap if a Secret could not be read.
async fn add_secrets(cluster: &Cluster, inventory: &mut Inventory) -> Option<Gap> {
    let ask = |(namespace, name): (String, String)| async move {
        let found = get(cluster, Kind::Secret, Some(&namespace), &name).await;
        (namespace, name, found)
    };
    let mut answers = futures::stream::iter(inventory.wanted_secrets()).map(ask).buffer_unordered(CONCURRENT);
    let mut gap = None;
    while let Some((namespace, name, found)) = answers.next().await {
        match found {
            Ok(Some(secret)) => inventory.add(secret),
            Ok(None) => {}
            Err(Unseen::Absent) => inventory.mark_absent(Kind::Secret, &namespace, &name),
            Err(reason) => gap = Some(Gap { plural: Kind::Secret.plural(), reason }),
        }
    }
    gap
}

/// Adds the objects of these namespaces to the inventory, where `None` means all namespaces. Returns the kinds that
/// could not be read.
pub async fn read(cluster: &Cluster, inventory: &mut Inventory, namespaces: &[Option<&str>]) -> Vec<Gap> {
    let mut gaps = Vec::new();
    for namespace in namespaces {
        gaps.extend(add_namespace(cluster, inventory, *namespace).await);
    }
    inventory.set_control_plane_namespace(cluster.dapr_namespace());
    if let Ok(Some(system)) = get(cluster, Kind::Configuration, Some(cluster.dapr_namespace()), "daprsystem").await {
        inventory.add(system);
    }
    gaps.extend(add_secrets(cluster, inventory).await);
    gaps
}

pub async fn components(cluster: &Cluster, namespace: Option<&str>) -> Seen<Vec<Resource>> {
    Ok(list(cluster, Kind::Component, namespace).await?.iter().filter_map(Resource::read).collect())
}

/// Reads the pods, workloads and Dapr resources of one namespace or all, and runs the rules on them.
pub async fn survey(cluster: &Cluster, namespace: Option<&str>) -> Survey {
    let mut inventory = Inventory::default();
    let gaps = read(cluster, &mut inventory, &[namespace]).await;
    let mut survey = Survey::new(inventory, gaps);
    survey.resources.retain(|resource| namespace.is_none_or(|namespace| resource.namespace == namespace));
    survey
}
