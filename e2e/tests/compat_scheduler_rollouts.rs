//! The pods of the scheduler are replaced while an application schedules and gets jobs: by rollouts and drains in a row,
//! with and without volumes, and by an upgrade from a former release. No acknowledged job is lost.
//!
//! Each test begins with a new, empty scheduler, and leaves one with the acceptance values.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use cluster::helm::{NAMESPACE, RELEASE, acceptance_values_with};
use cluster::options::Up;
use e2e::compat::job_load::JobLoad;
use e2e::compat::{self, schedules, values_file};
use e2e::trial::{Trial, with_namespace};
use programs::cache::Cache;
use programs::command::output;
use programs::former;
use programs::images::Image;
use programs::ours::chart_folder;
use programs::progress::say;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

const NAME: &str = "dapr-scheduler-server";
const SCHEDULER: &str = "statefulset/dapr-scheduler-server";
const PODS: &str = "app=dapr-scheduler-server";
const STATEFUL_SET: &str = "templates/scheduler/statefulset.yaml";
const REPLICAS: usize = 3;
/// Names the number of rollouts and drains for each kind of storage, instead of [`ROUNDS`].
const ROUNDS_VARIABLE: &str = "DAPRCP_ROLLOUTS";
const ROUNDS: usize = 10;
const LONGEST_PAUSE: Duration = Duration::from_secs(3);

static TURN: Mutex<()> = Mutex::const_new(());

/// Upgrades to a chart, with this repository's scheduler and these values for it.
async fn upgrade(chart: PathBuf, scheduler: Value) -> Result<()> {
    let file = values_file(&json!({ "dapr": { "dapr_scheduler": scheduler } }))?;
    let values = [acceptance_values_with(Some("rust")), vec![file.path().to_owned()]].concat();
    spawn_blocking(move || cluster::up::upgrade(&Up { chart: Some(chart), values, ..compat::ours() })).await?
}

/// Removes the scheduler with its jobs. An upgrade would keep its volumes.
fn remove_scheduler(cluster: &Cluster) -> Result<()> {
    let delete = ["delete", "--namespace", NAMESPACE, "--ignore-not-found", "--timeout=3m"];
    cluster.kubectl(&[&delete[..], &[SCHEDULER]].concat())?;
    cluster.kubectl(&[&delete[..], &["pods,persistentvolumeclaims", "--selector", PODS]].concat()).map(drop)
}

/// Runs a test on a cluster without a scheduler. The next tests get one that works.
async fn without_scheduler(namespace: &'static str, test: impl AsyncFnOnce(&Trial) -> Result<()>) -> Result<()> {
    let _turn = TURN.lock().await;
    with_namespace(namespace, async |trial| {
        remove_scheduler(&trial.cluster)?;
        let outcome = Box::pin(test(trial)).await;
        if let Err(failure) = &outcome {
            compat::print_failure(&trial.cluster, failure);
        }
        if outcome.is_err() || !has_volumes(&trial.cluster)? {
            remove_scheduler(&trial.cluster)?;
        }
        outcome.and(compat::restore_values().await)
    })
    .await
}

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
    upgrade(chart_folder(), json!({ "cluster": { "inMemoryStorage": in_memory } })).await?;
    ensure!(has_volumes(&trial.cluster)? != in_memory, "the scheduler has the other kind of storage");
    let (load, cluster) = (JobLoad::start(trial).await?, trial.cluster.clone());
    let work = async { spawn_blocking(move || roll_out_and_drain(&cluster, rounds)).await? };
    let pause = load.loses_nothing_during(work).await?;
    say(format!("{rounds} rollouts and drains, in memory: {in_memory}; longest pause {pause:?}"));
    ensure!(pause <= LONGEST_PAUSE, "jobs paused for {pause:?}, allowed {LONGEST_PAUSE:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "replaces the pods of the scheduler again and again: run `make test-compat`"]
async fn rollouts_and_drains_with_volumes_lose_no_job_and_hardly_delay_one() -> Result<()> {
    without_scheduler("rollouts-on-volumes", async |trial| survives_rollouts(trial, false).await).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "replaces the pods of the scheduler again and again: run `make test-compat`"]
async fn rollouts_and_drains_in_memory_lose_no_job_and_hardly_delay_one() -> Result<()> {
    without_scheduler("rollouts-in-memory", async |trial| survives_rollouts(trial, true).await).await
}

/// Writes this repository's chart with the scheduler's StatefulSet of the former one. So the upgrade replaces no other
/// service.
fn write_chart(cluster: &Cluster, former_chart: &Path, image: &str, to: &Path) -> Result<()> {
    let mut helm = cluster.helm();
    helm.args(["template", RELEASE]).arg(former_chart).args(["--namespace", NAMESPACE, "--show-only", STATEFUL_SET]);
    for file in acceptance_values_with(Some("rust")) {
        helm.arg("--values").arg(file);
    }
    let stateful_set = output(helm.arg(format!("--set=dapr.dapr_scheduler.image.name={image}")))?;
    output(Command::new("cp").arg("-R").arg(chart_folder()).arg(to))?;
    Ok(fs::write(to.join(STATEFUL_SET), stateful_set)?)
}

/// Returns the image of each replica.
fn images(cluster: &Cluster) -> Result<Vec<String>> {
    (0..REPLICAS).map(|replica| field(cluster, &format!("pod/{NAME}-{replica}"), ".spec.containers[0].image")).collect()
}

async fn survives_the_upgrade(trial: &Trial, former: &Path) -> Result<()> {
    let (cluster, folder) = (&trial.cluster, tempfile::tempdir()?);
    let (image, chart) = (format!("localhost/dapr/scheduler:{}", former::COMMIT), folder.path().join("dapr"));
    cluster.load_image(&Image::of_program(&image, "scheduler", &former.join("scheduler"))?)?;
    write_chart(cluster, &former.join("chart"), &image, &chart)?;
    upgrade(chart, json!({})).await?;
    ensure!(images(cluster)? == [image.as_str(); REPLICAS], "the replicas run {:?}", images(cluster)?);
    let load = JobLoad::start(trial).await?;
    let applications = schedules::start(trial).await?;
    let pause = load.loses_nothing_during(upgrade(chart_folder(), json!({}))).await?;
    say(format!("upgrade from {}: longest pause {pause:?}", former::COMMIT));
    ensure!(!images(cluster)?.contains(&image), "a replica was not replaced");
    schedules::have_lost_nothing(&applications, &[]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the scheduler of a former release: run `make test-compat`"]
async fn an_upgrade_from_the_former_release_loses_no_job_reminder_or_workflow() -> Result<()> {
    let former = former::build(&Cache::of_user()?)?;
    without_scheduler("former-scheduler", async |trial| survives_the_upgrade(trial, &former).await).await
}
