//! With the production values, each service and the API server is away for three minutes. No pod of an application is
//! lost or restarted, and soon after the end everything works again.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::NAMESPACE as SYSTEM;
use cluster::nodes::{ALL, CONTROL_PLANE};
use cluster::pods::restarts;
use cluster::wait_for;
use e2e::compat;
use e2e::suite::needs::{NEW_INSTALLATION, Needs};
use e2e::suite::program::Program;
use e2e::traffic::Traffic;
use e2e::trial::{App, Trial, with_kept_namespace};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use programs::progress::say;
use quickstart::applications::NAMESPACE as SAMPLES;
use tokio::time::{Instant, sleep};

use crate::installation::compat_defaults::production;

e2e::tests! {
    IN_PRODUCTION.about(&[Operator]) => [operator],
    IN_PRODUCTION.about(&[Sentry]) => [sentry],
    IN_PRODUCTION.about(&[Operator, Injector]) => [injector],
    IN_PRODUCTION.about(&[Operator, Placement]) => [placement, way_to_placement],
    IN_PRODUCTION.about(&[Scheduler]) => [scheduler],
    IN_PRODUCTION.about(SIDECARS_PEERS) => [api_server],
}

const SERIES: &str = "long-outage";
const IN_PRODUCTION: Needs =
    NEW_INSTALLATION.values(production).with(&[Program::AllSidecars]).timed().in_series(SERIES);
const OUTAGE: Duration = Duration::from_mins(3);
const RECOVERY: Duration = Duration::from_mins(1);
/// Outside of this code: daprd stays on its dead connection until TCP repeats a packet, after up to 120 s.
const RETRANSMISSION: Duration = Duration::from_secs(120 + 10);
const TIMEOUT: Duration = Duration::from_mins(3);

async fn app_pods(trial: &Trial) -> Result<Vec<Pod>> {
    let injected = ListParams::default().labels("dapr.io/sidecar-injected");
    let mut pods = Api::<Pod>::all(trial.access.client()).list(&injected).await?.items;
    pods.retain(|pod| {
        pod.metadata.deletion_timestamp.is_none()
            && [SAMPLES, trial.namespace].contains(&&*pod.namespace().unwrap_or_default())
    });
    Ok(pods)
}

async fn restarts_by_pod(trial: &Trial) -> Result<BTreeMap<String, i32>> {
    Ok(app_pods(trial).await?.iter().map(|pod| (pod.name_any(), restarts(pod))).collect())
}

/// `outage` returns when it has ended.
async fn survives(recovery: Duration, outage: impl AsyncFnOnce(&Trial) -> Result<()>) -> Result<()> {
    with_kept_namespace(SERIES, async |trial| {
        let plain = App::new("without-actors").replicas(2);
        let (traffic, _) = tokio::try_join!(Traffic::of_all_sidecars(trial), trial.deploy(&plain))?;
        let before = restarts_by_pod(trial).await?;
        outage(trial).await?;
        say("the outage has ended");
        let ended = Instant::now();
        let (old, new) = tokio::join!(async { traffic.works().await.map(|()| ended.elapsed()) }, async {
            trial.deploy(&App::new("newcomer")).await.map(|_| ended.elapsed())
        },);
        let after = restarts_by_pod(trial).await?;
        say(format!("calls, actors and jobs: {old:.0?}; a new pod: {new:.0?}; restarts: {after:?}"));
        for (pod, restarts) in before {
            ensure!(*after.get(&pod).with_context(|| format!("{pod} is lost"))? == restarts, "{pod} was restarted");
        }
        ensure!(old? <= recovery && new? <= RECOVERY, "the recovery took too long");
        // The next outage needs a pod that is new, and pods without the Events of this one.
        trial.cluster.kubectl(&["delete", "deploy", "newcomer", "without-actors", "--namespace", trial.namespace])?;
        traffic.stop().await.map(drop)
    })
    .await
}

/// The outage ends when the pods may start again.
async fn survives_without(kind: &str, name: &str) -> Result<()> {
    survives(RECOVERY, async |trial| {
        let workload = format!("{kind}/{name}");
        let replicas = compat::replicas(&trial.cluster, &workload)?;
        let scale = |to: usize| trial.cluster.kubectl(&["scale", "-n", SYSTEM, &workload, &format!("--replicas={to}")]);
        scale(0)?;
        let (pods, own) = (
            Api::<Pod>::namespaced(trial.access.client(), SYSTEM),
            ListParams::default().labels(&format!("app={name}")),
        );
        wait_for("its pods have ended", TIMEOUT, async || Ok(pods.list(&own).await?.items.is_empty().then_some(())))
            .await?;
        sleep(OUTAGE).await;
        scale(replicas).map(drop)
    })
    .await
}

async fn operator() -> Result<()> {
    survives_without("deployment", "dapr-operator").await
}

async fn sentry() -> Result<()> {
    survives_without("deployment", "dapr-sentry").await
}

async fn injector() -> Result<()> {
    survives_without("deployment", "dapr-sidecar-injector").await
}

async fn placement() -> Result<()> {
    survives_without("statefulset", "dapr-placement-server").await
}

async fn scheduler() -> Result<()> {
    survives_without("statefulset", "dapr-scheduler-server").await
}

/// As with a NetworkPolicy that omits the port. The operator still reaches placement, and finds all sidecars stranded.
async fn way_to_placement() -> Result<()> {
    survives(RETRANSMISSION, async |trial| {
        let addresses: Vec<_> = app_pods(trial).await?.into_iter().filter_map(|pod| pod.status?.pod_ip).collect();
        let nodes = trial.cluster.nodes()?;
        let _blocked = ALL.iter().map(|node| nodes.block(node, &addresses, 50005)).collect::<Result<Vec<_>>>()?;
        sleep(OUTAGE).await;
        let pod = trial.access.pod_names(trial.namespace, "without-actors").await?.pop().context("no pod is left")?;
        let warnings = trial.warnings("Pod", &pod).await?;
        ensure!(warnings.iter().any(|note| note.contains("Check that placement is reachable")), "{pod}: {warnings:?}");
        Ok(())
    })
    .await
}

/// The kubelet would restart a suspended one. The outage ends when Kubernetes' own controllers run again.
async fn api_server() -> Result<()> {
    survives(RECOVERY, async |trial| {
        let (nodes, processes) = (trial.cluster.nodes()?, trial.cluster.api_server_processes()?);
        let (manifest, aside) =
            ("/etc/kubernetes/manifests/kube-apiserver.yaml", "/etc/kubernetes/kube-apiserver.yaml");
        nodes.run(CONTROL_PLANE, &["mv", manifest, aside])?;
        let killed = processes.iter().try_for_each(cluster::process::Identity::kill);
        sleep(OUTAGE).await;
        let was_away = trial.access.client().apiserver_version().await.is_err();
        nodes.run(CONTROL_PLANE, &["mv", aside, manifest])?;
        ensure!(was_away, "the API server has answered: {killed:?}");
        let mut canary = App::new("canary").deployment();
        canary["spec"]["template"]["metadata"]["annotations"].take();
        wait_for("Kubernetes starts a pod without Dapr", TIMEOUT, async || {
            trial.apply(canary.clone()).await?;
            Ok(trial.access.pods(trial.namespace, "canary").await?.iter().any(cluster::pods::is_ready).then_some(()))
        })
        .await
    })
    .await
}
