//! Gathers the evidence from which `core::health` judges the health of apps: each sidecar's metadata, log and metrics,
//! plus Events, Services, jobs, the control plane's pods, and what `surroundings` looks up. It changes nothing, and
//! never queries a workflow's state store.

use std::collections::HashMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1 as k8s;

use crate::cluster::{Cluster, Run};
use crate::core::facts::event::Event;
use crate::core::facts::object::{name, namespace};
use crate::core::facts::pod::Pod;
use crate::core::facts::resource::Survey;
use crate::core::facts::role::Role;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::facts::service;
use crate::core::health::{Answers, Apps, Evidence, Questions};
use crate::core::jobs::Jobs;
use crate::forward::Port;
use crate::{control_plane, jobs, surroundings, traffic};

/// Max number of pods that are queried concurrently.
const CONCURRENT: usize = 32;
/// Max number of jobs that are read, and separately of reminders. Upstream's scheduler sends each with its payload.
const JOBS: u32 = 2_000;
/// The fraction of the remaining time that one pod may take, so that a dead node leaves time for the others.
const TIME_SHARE: f32 = 0.3;
/// The minimum timeout for one pod, as far as the deadline allows. Forwarding a port can take this long on a busy node.
const LEAST: Duration = Duration::from_secs(4);

/// Which sidecars are queried for the health of apps.
#[derive(Clone, Copy)]
pub enum Asked<'a> {
    All,
    /// All sidecars, except that no new request starts after this time.
    For(Duration),
    /// Only the sidecars that matter for the app with this ID. The resulting health of other apps is not reliable.
    About(&'a str),
}

async fn ask(cluster: &Cluster, pod: &Pod) -> Answers {
    let cluster = &cluster.within_part_or(TIME_SHARE, LEAST);
    let daprd = pod.container.clone().unwrap_or_default();
    let former = async {
        let is_needed = daprd.is_running && daprd.exit.is_some();
        if is_needed { Some(cluster.log(pod, Run::Former).await) } else { None }
    };
    let metadata = Port { pod, number: daprd.public_port() }.json(cluster, "/v1.0/metadata");
    let (reported, log, former_log, counters) =
        tokio::join!(metadata, cluster.log(pod, Run::Last), former, traffic::read(cluster, pod));
    let reported = reported.map_err(|reason| match reason {
        Unseen::Failed(text) if text.contains("answers 404") => {
            Unseen::Failed(format!("{text}; allow the HTTP API metadata in spec.api of the app's Configuration"))
        }
        other => other,
    });
    Answers { reported, log, former_log, counters }
}

/// Queries the sidecars of the apps whose ID passes `is_wanted`, and returns the answers by "namespace/pod".
///
/// `turns` only supplies a second deadline, after which no new request starts. In case time runs out, one pod of every
/// app is queried before a second pod of any, and within an app the pods that are not ready come first.
async fn ask_all(
    cluster: &Cluster,
    turns: &Cluster,
    survey: &Survey,
    is_wanted: impl Fn(&str) -> bool,
) -> HashMap<String, Answers> {
    let mut pods = Vec::new();
    for (_, mut of_app) in survey.apps().into_iter().filter(|((_, app_id), _)| is_wanted(app_id)) {
        of_app.retain(|pod| pod.container.as_ref().is_some_and(|daprd| daprd.is_running || daprd.exit.is_some()));
        of_app.sort_by_key(|pod| pod.is_ready);
        pods.extend(of_app.into_iter().enumerate().map(|(at, pod)| ((at, pod.is_ready), pod)));
    }
    pods.sort_by_key(|(rank, _)| *rank);
    let asking: Vec<_> = pods.into_iter().map(|(_, pod)| ask_in_time(cluster, turns, pod)).collect();
    let answers: Vec<_> = futures::stream::iter(asking).buffer_unordered(CONCURRENT).collect().await;
    answers.into_iter().flatten().collect()
}

async fn ask_in_time(cluster: &Cluster, turns: &Cluster, pod: &Pod) -> Option<(String, Answers)> {
    if cluster.is_late() || turns.is_late() { None } else { Some((pod.path(), Box::pin(ask(cluster, pod)).await)) }
}

/// Queries the sidecars of one app. The sidecars of other apps are queried too if they can affect its health: if it has
/// actor types that they may also host, if it has no app port so that their calls to it would fail, or if it has had
/// failures that they may explain.
async fn ask_about(cluster: &Cluster, survey: &Survey, app_id: &str) -> HashMap<String, Answers> {
    let mut answers = ask_all(cluster, cluster, survey, |other| other == app_id).await;
    let reports = answers.values().filter_map(|answers| answers.reported.as_ref().ok());
    let has_actors =
        reports.flat_map(|reported| &reported.actor_runtime.active_actors).any(|actors| !actors.is_internal());
    let mut sidecars = survey.pods.iter().filter(|pod| answers.contains_key(&pod.path())).filter_map(Pod::running);
    if has_actors || sidecars.any(|daprd| daprd.app_port().is_none()) || answers.values().any(Answers::has_failures) {
        answers.extend(ask_all(cluster, cluster, survey, |other| other != app_id).await);
    }
    answers
}

/// Lists the Services whose names end in `-dapr`, by "namespace/name". Sidecars find each other through them.
async fn services(cluster: &Cluster, scope: Option<&str>) -> Seen<HashMap<String, k8s::ServiceSpec>> {
    let of_app = |service: k8s::Service| {
        let path = format!("{}/{}", namespace(&service.metadata), name(&service.metadata));
        path.ends_with("-dapr").then(|| (path, service.spec.unwrap_or_default()))
    };
    Ok(cluster.objects(scope).list(of_app).await?.into_iter().collect())
}

pub async fn warnings(cluster: &Cluster, scope: Option<&str>) -> Seen<Vec<Event>> {
    cluster.objects(scope).with_fields("type=Warning").list(|event| Some(Event::read(event))).await
}

/// Returns the control plane services that have no ready replica, and the jobs in `scope`. Placement is not listed if a
/// ready scheduler places the actors. If no scheduler is installed, the list of jobs is empty.
async fn control_plane(cluster: &Cluster, scope: Option<&str>) -> (Vec<Role>, Seen<Jobs>) {
    let pods = Role::ALL.map(async |role| Some((role, control_plane::pods(cluster, role).await.ok()?)));
    let pods: Vec<_> = join_all(pods).await.into_iter().flatten().collect();
    let stopped = service::stopped(&pods);
    let has_no_pod = pods.iter().any(|(role, pods)| *role == Role::Scheduler && pods.is_empty());
    if has_no_pod && cluster.own_objects::<StatefulSet>().get(Role::Scheduler.workload()).await == Err(Unseen::Absent) {
        return (stopped, Ok(Jobs::default()));
    }
    (stopped, jobs::read(cluster, &crate::core::jobs::in_namespace(scope), JOBS).await)
}

/// Gathers all evidence concurrently. `scope` is the namespace that `survey` covers, or `None` for all.
pub async fn evidence(cluster: &Cluster, survey: &Survey, scope: Option<&str>, asked: Asked<'_>) -> Evidence {
    let answers = async {
        let mut answers = match asked {
            Asked::All => ask_all(cluster, cluster, survey, |_| true).await,
            Asked::For(time) => ask_all(cluster, &cluster.within(time), survey, |_| true).await,
            Asked::About(app_id) => ask_about(cluster, survey, app_id).await,
        };
        let (questions, brief) = (Questions::new(survey, &answers), cluster.within_part(0.5));
        let (surroundings, ()) = tokio::join!(
            surroundings::ask(&brief, scope, &questions),
            traffic::watch(cluster, &questions.suspects, &mut answers)
        );
        (answers, surroundings)
    };
    let (now, brief) = (jiff::Timestamp::now(), cluster.within_part_or(TIME_SHARE, LEAST));
    let ((answers, surroundings), events, services, (stopped, jobs), identity) = tokio::join!(
        answers,
        warnings(cluster, scope),
        services(cluster, scope),
        control_plane(&brief, scope),
        control_plane::identity(&brief)
    );
    Evidence { now, answers, events, services, jobs, stopped, identity, surroundings }
}

pub async fn apps(cluster: &Cluster, survey: &Survey, scope: Option<&str>, asked: Asked<'_>) -> Apps {
    Apps::judge(survey, &Box::pin(evidence(cluster, survey, scope, asked)).await)
}
