//! Asks the cluster about the backends of Components, and about the peers that requests have not reached.

use std::collections::{BTreeSet, HashMap};

use futures::future::join_all;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use literals::names::is_subdomain;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::collection::resource_of;
use crate::core::backend::Backend;
use crate::core::health::{Answers, Surroundings};
use crate::core::resource::Survey;
use crate::core::seen::optional;
use crate::core::traffic::Kind;

/// Backends that are looked up, and as many peers.
const MOST: usize = 50;

#[derive(Default)]
pub struct Questions {
    backends: BTreeSet<Backend>,
    /// Peers that requests have not reached, and whether each is a Component.
    unreached: BTreeSet<(String, bool)>,
}

impl Questions {
    pub fn new(survey: &Survey, answers: &HashMap<String, Answers>) -> Self {
        let mut questions = Self::default();
        for (pod, answers) in survey.pods.iter().filter_map(|pod| Some((pod, answers.get(&pod.path())?))) {
            let failing = answers.reading().into_iter().flat_map(|it| &it.total).filter(|(_, it)| it.errors > 0.0);
            let unreached =
                failing.filter(|(peer, it)| it.is_of_api && peer.kind != Kind::Actor && is_subdomain(&peer.name));
            questions.unreached.extend(unreached.map(|(peer, _)| (peer.name.clone(), peer.kind.has_component())));
            let app_id = pod.app_id.as_deref().unwrap_or_default();
            let own = survey.resources.iter().filter(|one| one.namespace == pod.namespace && one.allows(app_id));
            questions.backends.extend(own.flat_map(|one| one.backends.clone()));
        }
        questions
    }

    pub async fn ask(self, cluster: &Cluster, scope: Option<&str>) -> Surroundings {
        let dead: Vec<_> = self.backends.into_iter().take(MOST).map(|backend| dead(cluster, backend)).collect();
        let homes: Vec<_> = self.unreached.into_iter().take(MOST).map(|peer| homes(cluster, peer)).collect();
        let (dead, homes, policies, ingresses) = tokio::join!(
            join_all(dead),
            join_all(homes),
            cluster.objects(scope).list(Some),
            cluster.objects(scope).list(Some)
        );
        Surroundings {
            dead: dead.into_iter().flatten().collect(),
            homes: homes.into_iter().collect(),
            policies: policies.unwrap_or_default(),
            ingresses: ingresses.unwrap_or_default(),
        }
    }
}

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

async fn homes(cluster: &Cluster, (name, is_component): (String, bool)) -> (String, Vec<String>) {
    let all = if is_component {
        cluster.json_objects(&resource_of(rules::Kind::Component), None).with_fields(&format!("metadata.name={name}"))
    } else {
        cluster.objects::<Service>(None).json().with_fields(&format!("metadata.name={name}-dapr"))
    };
    (name, all.list(|one| Some(one["metadata"]["namespace"].as_str()?.to_owned())).await.unwrap_or_default())
}
