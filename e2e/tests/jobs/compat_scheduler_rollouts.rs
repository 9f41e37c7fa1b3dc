//! The pods of the scheduler are replaced by rollouts and drains in a row, with and without volumes, while an application
//! schedules and gets jobs. No job is refused or lost.

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use cluster::control_plane::helm::NAMESPACE;
use e2e::compat::{self};
use e2e::traffic::bounds::Fault;
use e2e::traffic::{REPLACED_PODS, Traffic};
use e2e::trial::{Trial, with_kept_namespace, with_namespace};
use programs::progress::say;
use serde_json::{Value, json};

e2e::tests! {
    WHOLE_CONTROL_PLANE.timed().in_series(REPLACED_PODS).about(&[Scheduler]) => [
        rollouts_and_drains_with_volumes_lose_no_job_and_hardly_delay_one,
    ],
    NEW_INSTALLATION.chart_defaults().values(in_memory).timed().about(&[Scheduler]) => [
        rollouts_and_drains_in_memory_lose_no_job_and_hardly_delay_one,
    ],
}

const NAME: &str = "dapr-scheduler-server";
const SCHEDULER: &str = "statefulset/dapr-scheduler-server";
const PODS: &str = "app=dapr-scheduler-server";
const REPLICAS: usize = 3;
/// Names the number of rollouts and drains for each kind of storage, instead of [`ROUNDS`].
const ROUNDS_VARIABLE: &str = "DAPRCP_ROLLOUTS";
const ROUNDS: usize = 2;

fn field(cluster: &Cluster, object: &str, path: &str) -> Result<String> {
    cluster.kubectl(&["get", "--namespace", NAMESPACE, object, &format!("--output=jsonpath={{{path}}}")])
}

fn has_volumes(cluster: &Cluster) -> Result<bool> {
    Ok(!field(cluster, SCHEDULER, ".spec.volumeClaimTemplates[*].metadata.name")?.is_empty())
}

/// Drains the node of a replica. Other pods stay, because `compat_nodes` tests them.
fn drain(cluster: &Cluster, replica: usize) -> Result<()> {
    let node = field(cluster, &format!("pod/{NAME}-{replica}"), ".spec.nodeName")?;
    let drained = cluster.kubectl(&["drain", &node, "--pod-selector", PODS, "--delete-emptydir-data", "--timeout=3m"]);
    cluster.kubectl(&["uncordon", &node]).and(drained)?;
    compat::wait_for_rollout(cluster, SCHEDULER)
}

/// Each step begins as soon as Kubernetes says that the one before is complete.
fn roll_out_and_drain(cluster: &Cluster, rounds: usize) -> Result<()> {
    for round in 0..rounds {
        say(format!("round {} of {rounds}", round + 1));
        if round % 2 == 0 { compat::restart(cluster, SCHEDULER) } else { drain(cluster, round % REPLICAS) }?;
    }
    Ok(())
}

async fn survives_rollouts(trial: &Trial, in_memory: bool) -> Result<()> {
    let rounds = std::env::var(ROUNDS_VARIABLE).map_or(Ok(ROUNDS), |text| text.parse()).context(ROUNDS_VARIABLE)?;
    ensure!(has_volumes(&trial.cluster)? != in_memory, "the scheduler has the other kind of storage");
    let mut traffic = Traffic::of_default_sidecar(trial).await?;
    let work = async { roll_out_and_drain(&trial.cluster, rounds) };
    traffic.through(Fault::SchedulerRolled, &format!("{rounds} rollouts and drains"), work).await?;
    traffic.end().await
}

async fn rollouts_and_drains_with_volumes_lose_no_job_and_hardly_delay_one() -> Result<()> {
    with_kept_namespace(REPLACED_PODS, async |trial| survives_rollouts(trial, false).await).await
}

fn in_memory() -> Value {
    json!({ "dapr_scheduler": { "cluster": { "inMemoryStorage": true } } })
}

async fn rollouts_and_drains_in_memory_lose_no_job_and_hardly_delay_one() -> Result<()> {
    with_namespace("rollouts-in-memory", async |trial| survives_rollouts(trial, true).await).await
}
