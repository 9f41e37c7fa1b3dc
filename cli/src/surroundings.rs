//! Looks up cluster objects that may explain why an app's requests fail: the Services behind the addresses of
//! Components, other namespaces that have an app or Component which was not found, NetworkPolicies and Ingresses.

use futures::future::join_all;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::collection::resource_of;
use crate::core::facts::backend::Backend;
use crate::core::facts::seen::optional;
use crate::core::health::{Questions, Surroundings};

pub async fn ask(cluster: &Cluster, scope: Option<&str>, questions: &Questions<'_>) -> Surroundings {
    let dead: Vec<_> = questions.backends.iter().map(|backend| dead(cluster, backend.clone())).collect();
    let homes: Vec<_> = questions.unreached.iter().map(|peer| homes(cluster, peer.clone())).collect();
    let policies =
        async { if questions.suspects.is_empty() { Ok(Vec::new()) } else { cluster.objects(scope).list(Some).await } };
    let (dead, homes, policies, ingresses) =
        tokio::join!(join_all(dead), join_all(homes), policies, cluster.objects(scope).list(Some));
    Surroundings {
        dead: dead.into_iter().flatten().collect(),
        homes: homes.into_iter().collect(),
        policies: policies.unwrap_or_default(),
        ingresses: ingresses.unwrap_or_default(),
    }
}

/// Returns the backend with a reason if its Service does not exist or has no ready endpoint. `None` if it may be
/// working, or if that cannot be determined.
async fn dead(cluster: &Cluster, backend: Backend) -> Option<(Backend, &'static str)> {
    let namespace = Some(&*backend.namespace);
    let slices = cluster
        .objects::<EndpointSlice>(namespace)
        .with_labels(&format!("kubernetes.io/service-name={}", backend.name));
    let serves =
        |slice: Value| Some(slice["endpoints"].as_array()?.iter().any(|it| it["conditions"]["ready"] != false));
    let (service, slices) =
        tokio::join!(cluster.objects::<Service>(namespace).get(&backend.name), slices.json().list(serves));
    match optional(service).ok()? {
        None => backend.is_certain.then_some((backend, "does not exist")),
        Some(service) => (service.spec?.external_name.is_none() && !slices.ok()?.contains(&true))
            .then_some((backend, "has no ready endpoint")),
    }
}

/// Returns the name with the namespaces that have a Component of this name, or, unless `is_component`, the Service of
/// an app with this ID.
async fn homes(cluster: &Cluster, (name, is_component): (String, bool)) -> (String, Vec<String>) {
    let all = if is_component {
        cluster.json_objects(&resource_of(rules::Kind::Component), None).with_fields(&format!("metadata.name={name}"))
    } else {
        cluster.objects::<Service>(None).json().with_fields(&format!("metadata.name={name}-dapr"))
    };
    (name, all.list(|one| Some(one["metadata"]["namespace"].as_str()?.to_owned())).await.unwrap_or_default())
}
