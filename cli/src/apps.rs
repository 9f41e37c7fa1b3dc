//! Collects the data for `sidecars`, `actors` and `describe app`. It queries the sidecars' metadata API, the operator,
//! placement and the scheduler, all through port forwarding.

use std::collections::BTreeSet;

use actor_owner::REPLICATION_FACTOR;
use anyhow::{Context as _, Result};
use futures::StreamExt as _;
use futures::future::join_all;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::core::actors::{Actors, Hash};
use crate::core::app::{self, App, AppPod};
use crate::core::facts::certificate::Certificate;
use crate::core::facts::delivery::{Delivery, Page};
use crate::core::facts::metrics::Metrics;
use crate::core::facts::pod::{Container, Pod};
use crate::core::facts::resource::Survey;
use crate::core::facts::role::{PLACES_ACTORS, Role};
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::facts::sidecar::Sidecar;
use crate::core::health::AppHealth;
use crate::core::output::words::escaped;
use crate::core::output::words::minor_version;
use crate::forward::Port;
use crate::health::Asked;
use crate::{control_plane, health, inventory, jobs};

/// Max number of pods that are queried concurrently.
const CONCURRENT: usize = 32;
/// The fraction of the remaining time that one pod may take, so that a dead node leaves time for the others.
const TIME_SHARE: f32 = 0.2;

fn port(pod: &Pod, number: impl FnOnce(&Container) -> u16) -> Seen<Port<'_>> {
    let container = pod.container.as_ref().ok_or_else(|| Unseen::Failed("the pod has no sidecar".into()))?;
    Ok(Port { pod, number: number(container) })
}

async fn sidecar(cluster: &Cluster, mut pod: Pod, anchors: &[Certificate]) -> Sidecar {
    let cluster = cluster.within_part(TIME_SHARE);
    let ask = async { port(&pod, Container::public_port)?.json(&cluster, "/v1.0/metadata").await };
    let reported = ask.await;
    cluster.explain_exit(&mut pod).await;
    Sidecar::new(&pod, reported, anchors)
}

/// Fetches the metadata of each pod's sidecar, in the order of `pods`. If `cluster.asking_time` is set, no further
/// request starts after that time, and the remaining sidecars are reported as timed out.
pub async fn ask_all(cluster: &Cluster, pods: Vec<Pod>) -> Vec<Sidecar> {
    let anchors = control_plane::anchors(cluster).await.unwrap_or_default();
    let turns = &cluster.asking_time.map(|time| cluster.within(time));
    let ask = async |pod: Pod| match turns {
        Some(turns) if turns.is_late() => Sidecar::new(&pod, Err(Unseen::Late), &anchors),
        _ => sidecar(cluster, pod, &anchors).await,
    };
    let asking: Vec<_> = pods.into_iter().map(|pod| Box::pin(ask(pod))).collect();
    futures::stream::iter(asking).buffered(CONCURRENT).collect().await
}

async fn pods(cluster: &Cluster, namespace: Option<&str>) -> Result<Vec<Pod>> {
    cluster.app_pods(namespace).await.context("cannot list the pods")
}

pub async fn sidecars(cluster: &Cluster, namespace: Option<&str>) -> Result<Vec<Sidecar>> {
    Ok(ask_all(cluster, pods(cluster, namespace).await?).await)
}

fn actor_types(sidecars: &[Sidecar]) -> BTreeSet<&str> {
    sidecars.iter().flat_map(Sidecar::actor_types).map(|actors| actors.actor_type.as_str()).collect()
}

/// The scheduler key prefixes that select an app's jobs, the reminders of its workflows, and the reminders of the actor
/// types that its sidecars report.
pub async fn jobs_of(cluster: &Cluster, app_id: &str) -> Result<Vec<String>> {
    let mut pods = pods(cluster, Some(&cluster.namespace)).await?;
    pods.retain(|pod| pod.app_id.as_deref() == Some(app_id));
    let sidecars = ask_all(cluster, pods).await;
    if sidecars.iter().all(|sidecar| sidecar.reported.is_err()) {
        eprintln!("warning: no sidecar of this app reports its actor types, so their reminders are left out");
    }
    Ok(crate::core::jobs::of_app(&cluster.namespace, app_id, actor_types(&sidecars).into_iter()))
}

/// Asks every running replica of the operator which resources it has sent to the sidecars of an app. Returns each
/// answer with the name of the replica's pod.
async fn deliveries(cluster: &Cluster, namespace: &str, app_id: &str) -> Seen<Vec<(String, Seen<Page>)>> {
    let path = &format!("/sidecars.json?namespace={}&app={}", escaped(namespace), escaped(app_id));
    let ask = |pod: Pod| async move {
        let page = async {
            pod.is_ours.then_some(()).ok_or_else(|| Unseen::Failed("upstream's operator does not report it".into()))?;
            port(&pod, |operator| operator.port("--state-port", 8081))?.json(cluster, path).await
        };
        (pod.name.clone(), page.await)
    };
    let mut replicas = control_plane::pods(cluster, Role::Operator).await?;
    replicas.retain(|pod| pod.running().is_some());
    if replicas.is_empty() {
        return Err(Unseen::Failed(format!("no operator runs in the namespace {}", cluster.dapr_namespace())));
    }
    Ok(join_all(replicas.into_iter().map(ask)).await)
}

/// Collects the details of one app: sidecar metadata, certificates, the operator's deliveries, and jobs. It also adds
/// the app's actor types to `survey`, which updates the survey's findings.
async fn details(cluster: &Cluster, survey: &mut Survey, health: &AppHealth) -> App {
    let (namespace, app_id) = (health.namespace.as_str(), health.app_id.as_str());
    let pods: Vec<Pod> = survey.apps().remove(&(namespace, app_id)).into_iter().flatten().cloned().collect();
    let certificate = |pod: Pod| async move {
        port(&pod, Container::internal_port)?.certificate(&cluster.within_part(TIME_SHARE)).await
    };
    let certificates = futures::stream::iter(pods.clone()).map(certificate).buffered(CONCURRENT).collect::<Vec<_>>();
    let brief = cluster.within_part(TIME_SHARE);
    let (sidecars, certificates, replicas) =
        tokio::join!(ask_all(cluster, pods.clone()), certificates, deliveries(&brief, namespace, app_id));
    let types = actor_types(&sidecars);
    survey.add_actor_types(namespace, app_id, types.iter().map(ToString::to_string).collect());
    let prefixes = crate::core::jobs::of_app(namespace, app_id, types.into_iter());
    let jobs = jobs::read_with_errors(&cluster.within_part(TIME_SHARE), Some(namespace), &prefixes, jobs::LIMIT).await;
    let pods = pods.iter().zip(sidecars).zip(certificates).map(|((pod, sidecar), certificate)| {
        let replicas = replicas.as_ref().map_err(Clone::clone);
        let delivery = replicas.and_then(|replicas| Delivery::of(pod.address.as_deref(), replicas));
        AppPod { sidecar, certificate, delivery }
    });
    App::new(survey, health, pods.collect(), jobs)
}

/// Describes the app `name`, given as namespace and app ID. Also returns the survey of that namespace: its pods,
/// resources and findings. The error says why there is nothing to describe.
pub async fn describe(cluster: &Cluster, name: (&str, &str)) -> Result<(App, Survey), String> {
    let mut survey = inventory::survey(&cluster.within_part(0.5), Some(name.0)).await;
    let mut apps = health::apps(&cluster.within_part(0.4), &survey, Some(name.0), Asked::About(name.1)).await;
    let health = app::find(&survey, &apps, name)?;
    let mut app = Box::pin(details(cluster, &mut survey, &health)).await;
    // Keep only the read errors for Events and Services. The app already has those of the survey, and its section about
    // jobs reports its own.
    apps.gaps.retain(|gap| ["events", "services"].contains(&gap.plural));
    app.gaps.extend(apps.gaps);
    Ok((app, survey))
}

/// Fetches the actor tables from `/placement/state` of the leader. `None` if no replica serves them, for example
/// without `--metadata-enabled`.
async fn tables(cluster: &Cluster, placement: &[Pod]) -> Option<Value> {
    let ask = |pod| async move {
        let port = port(pod, |container| container.health_port).ok()?;
        pod.has_switch("--metadata-enabled").then_some(())?;
        port.json::<Value>(cluster, "/placement/state").await.ok()?.get_mut("tables").map(Value::take)
    };
    join_all(placement.iter().map(ask)).await.into_iter().flatten().next()
}

/// Finds out which hash algorithm the sidecars of a namespace use to map an actor to its host. Prints a warning if it
/// has to guess.
pub async fn hash(cluster: &Cluster, namespace: &str) -> Hash {
    let ring = Hash::Ring { replication_factor: REPLICATION_FACTOR };
    let placement = match control_plane::pods(cluster, Role::Placement).await {
        Ok(pods) => pods,
        Err(reason) => {
            eprintln!("warning: placement's replicationFactor is taken to be {REPLICATION_FACTOR}: {reason}");
            return ring;
        }
    };
    // While a pod of placement exists, the scheduler does not place actors, so placement's hash ring applies.
    if !placement.is_empty() {
        let factor = |pod: &Pod| pod.container.as_ref()?.flag("--replicationFactor")?.parse().ok();
        return placement.iter().find_map(factor).map_or(ring, |replication_factor| Hash::Ring { replication_factor });
    }
    let is_rendezvous = match jobs::is_rendezvous(cluster, namespace).await {
        Ok(is_rendezvous) => is_rendezvous,
        Err(reason) => {
            eprintln!("warning: the hash of the actors is taken from the versions of the sidecars: {reason}");
            let is_new = |pod: &Pod| pod.version().and_then(minor_version).is_none_or(|version| version >= (1, 19));
            cluster.app_pods(Some(namespace)).await.is_ok_and(|pods| pods.iter().all(is_new))
        }
    };
    if is_rendezvous { Hash::Rendezvous } else { ring }
}

/// Fetches the metrics of the replicas that place actors: those of placement, or else those of the scheduler. Replicas
/// that do not answer are left out.
async fn metrics_of_placement(cluster: &Cluster, placement: &[Pod]) -> Vec<Metrics> {
    let mut pods = placement.to_vec();
    if pods.is_empty() {
        pods = control_plane::pods(cluster, Role::Scheduler).await.unwrap_or_default();
        pods.retain(|pod| pod.has_switch(PLACES_ACTORS));
    }
    join_all(pods.iter().map(|pod| control_plane::metrics(cluster, pod))).await.into_iter().flatten().collect()
}

pub async fn actors(cluster: &Cluster, namespace: Option<&str>) -> Result<Actors> {
    let placement = control_plane::pods(cluster, Role::Placement).await.unwrap_or_default();
    let brief = cluster.within_part(TIME_SHARE);
    let (sidecars, tables, metrics, components) = tokio::join!(
        sidecars(cluster, namespace),
        tables(&brief, &placement),
        metrics_of_placement(&brief, &placement),
        inventory::components(&brief, namespace),
    );
    let (sidecars, components) = (sidecars?, components.as_deref().ok());
    let actors = match tables {
        Some(tables) => Actors::placed(&tables, namespace, &sidecars, components),
        None => Actors::reported_by(&sidecars, components),
    };
    Ok(actors.with_drains(&metrics, namespace))
}
