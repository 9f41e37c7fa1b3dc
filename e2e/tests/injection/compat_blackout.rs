//! Pods are created while the whole control plane is stopped. With the guard no pod starts without its sidecar. Without
//! the guard, an Event and a metric name each such pod once the control plane runs again.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Port};
use cluster::control_plane::{METRICS_PORT, NAMESPACE};
use cluster::pods::{has_sidecar, is_ready};
use cluster::{Cluster, wait_for};
use e2e::compat::control_plane_is_rolled_out;
use e2e::trial::{App, Trial, with_namespace};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams};
use quickstart::applications::wait_until_ready;
use serde_json::{Value, json};

e2e::tests! {
    WHOLE_CONTROL_PLANE.values(without_guard).about(&[Operator, Injector]) => [
        no_pod_lacks_its_sidecar_unnoticed_after_the_control_plane_was_away,
    ],
}

const TIMEOUT: Duration = Duration::from_mins(3);

/// A workload of the control plane, such as `deployment/dapr-sentry`, and its number of replicas.
type Workload = (String, String);

fn without_guard() -> Value {
    json!({ "dapr_sidecar_injector": { "guard": "none" } })
}

fn workloads(cluster: &Cluster) -> Result<Vec<Workload>> {
    let each = "jsonpath={range .items[*]}{.kind}/{.metadata.name} {.spec.replicas}{'\\n'}{end}";
    let list = cluster.kubectl(&["get", "deploy,statefulset", "-n", NAMESPACE, "-o", each])?;
    let workload = |line: &str| {
        let (name, replicas) = line.split_once(' ').with_context(|| format!("no replicas in {line:?}"))?;
        Ok((name.to_owned(), replicas.to_owned()))
    };
    list.lines().map(workload).collect()
}

fn scale(cluster: &Cluster, name: &str, replicas: &str) -> Result<()> {
    cluster.kubectl(&["scale", "-n", NAMESPACE, name, &format!("--replicas={replicas}")]).map(drop)
}

async fn stop(cluster: &Cluster, workloads: &[Workload], access: &Access) -> Result<()> {
    workloads.iter().try_for_each(|(name, _)| scale(cluster, name, "0"))?;
    wait_for("no pod of the control plane is left", TIMEOUT, async || {
        let left = Api::<Pod>::namespaced(access.client(), NAMESPACE).list(&ListParams::default()).await?.items.len();
        ensure!(left == 0, "{left} pods are left");
        Ok(Some(()))
    })
    .await
}

fn start(cluster: &Cluster, workloads: &[Workload]) -> Result<()> {
    workloads.iter().try_for_each(|(name, replicas)| scale(cluster, name, replicas))?;
    control_plane_is_rolled_out(cluster)
}

/// Returns the names of the pods.
async fn starts_without_sidecars(trial: &Trial, app: &App) -> Result<Vec<String>> {
    trial.apply(app.deployment()).await?;
    wait_for("its pods start without sidecars", TIMEOUT, async || {
        let pods = trial.access.pods(trial.namespace, &app.id).await?;
        let ready = pods.iter().filter(|pod| is_ready(pod)).count();
        ensure!(ready == app.replicas, "{ready} of {} are ready", app.replicas);
        ensure!(!pods.iter().any(has_sidecar), "one got a sidecar");
        Ok(Some(pods.into_iter().filter_map(|pod| pod.metadata.name).collect()))
    })
    .await
}

async fn is_named(trial: &Trial, pod: &str) -> Result<()> {
    let warnings = trial.warnings("Pod", pod).await?;
    ensure!(warnings.iter().any(|text| text.contains("has no Dapr sidecar")), "its Events: {warnings:?}");
    let mut metrics = String::new();
    for operator in trial.access.pod_names(NAMESPACE, "dapr-operator").await? {
        let port = Port { namespace: NAMESPACE, pod: &operator, number: METRICS_PORT };
        metrics += &trial.access.ask(port, "GET", "/metrics", None).await?.body;
    }
    let series = format!("dapr_operator_pods_without_sidecar{{namespace=\"{}\",pod=\"{pod}\"}} 1", trial.namespace);
    ensure!(metrics.lines().any(|line| line == series), "no metric names it");
    Ok(())
}

async fn black_out(open: &Trial, guarded: &Trial) -> Result<()> {
    let (hasty, patient) = (App::new("hasty").replicas(2), App::new("patient"));
    let (cluster, workloads) = (&open.cluster, workloads(&open.cluster)?);
    stop(cluster, &workloads, &open.access).await?;
    guarded.refuses_annotated_pods().await?;
    guarded.keeps_waiting(&patient).await?;
    let bare = starts_without_sidecars(open, &hasty).await?;
    start(cluster, &workloads)?;
    for pod in bare {
        wait_for(&format!("{pod} is named"), TIMEOUT, async || is_named(open, &pod).await.map(Some)).await?;
    }
    guarded.ready(&patient).await?;
    wait_until_ready(&open.access).await
}

async fn no_pod_lacks_its_sidecar_unnoticed_after_the_control_plane_was_away() -> Result<()> {
    with_namespace("blackout", async |open| {
        with_namespace("blackout-guarded", async |guarded| {
            guarded.with_strict_guard(async || black_out(open, guarded).await).await
        })
        .await
    })
    .await
}
