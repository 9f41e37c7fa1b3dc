//! Backups of the scheduler, by `kubectl exec` and by the chart's CronJob, are restored after all its volumes and that
//! CronJob are lost.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Port};
use cluster::control_plane::helm::NAMESPACE;
use cluster::{Cluster, wait_for};
use e2e::compat;
use e2e::traffic::Traffic;
use e2e::traffic::bounds::Fault;
use e2e::traffic::jobs::JobApp;
use e2e::trial::{Sidecar, Trial, namespace_is_gone, with_namespace};
use programs::command::{output, output_with_input};
use quickstart::jobs::{Arrivals, arrivals_at};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::plugin::compat_check::messages;

e2e::tests! {
    NEW_INSTALLATION.values(values).with(&[PolicyController]).timed().about(&[Scheduler]) => [
        backups_are_restored_before_the_namespace_exists_and_no_finished_tick_comes_again,
    ],
}

const APPS: &str = "backup";
const SCHEDULER: &str = "statefulset/dapr-scheduler-server";
const PODS: &str = "--selector=app=dapr-scheduler-server";
const CLAIM: &str = "scheduler-backups";
const TIMEOUT: Duration = Duration::from_mins(1);
/// A job of [`JobApp`] that is due every second.
const RECURRING: &str = "job";

fn kubectl(cluster: &Cluster, arguments: &[&str]) -> Result<String> {
    cluster.kubectl(&[&["--namespace", NAMESPACE], arguments].concat())
}

/// Backups, which only the test starts, and network policies.
fn values() -> Value {
    let backup = json!({ "schedule": "0 0 29 2 *", "existingClaim": CLAIM });
    json!({ "dapr": { "global": { "networkPolicy": { "enabled": true } }, "dapr_scheduler": { "backup": backup } } })
}

fn create(cluster: &Cluster, object: &str) -> Result<()> {
    output_with_input(&mut cluster.kubectl_command(["create", "--namespace", NAMESPACE, "--filename=-"]), object)
        .map(drop)
}

/// Runs a Job from the CronJob's template, and returns its log.
fn run_cron_job(cluster: &Cluster) -> Result<String> {
    kubectl(cluster, &["create", "job", "backup", "--from=cronjob/dapr-scheduler-backup"])?;
    let completed = kubectl(cluster, &["wait", "job/backup", "--for=condition=Complete", "--timeout=90s"]);
    let log = kubectl(cluster, &["logs", "job/backup"])?;
    completed.with_context(|| log.clone()).map(|_| log)
}

fn save(cluster: &Cluster, file: &Path) -> Result<()> {
    let mut exec = cluster.kubectl_command(["exec", "--namespace", NAMESPACE, SCHEDULER, "--", "/scheduler", "backup"]);
    ensure!(exec.stdout(File::create_new(file)?).status()?.success(), "the backup has failed");
    Ok(())
}

/// Returns the messages of the command.
fn restore(cluster: &Cluster, file: &Path) -> Result<String> {
    let mut exec = cluster.kubectl_command(["exec", "-i", "--namespace", NAMESPACE, SCHEDULER]);
    let ended = exec.args(["--", "/scheduler", "restore"]).stdin(File::open(file)?).output()?;
    let messages = String::from_utf8(ended.stderr)?;
    ensure!(ended.status.success(), "{messages}");
    Ok(messages)
}

async fn ask(sidecar: &Sidecar, method: &str, name: &str, job: Option<&Value>) -> Result<()> {
    let answer = sidecar.ask(method, &format!("/v1.0-alpha1/jobs/{name}"), job).await?;
    ensure!(answer.status < 300, "job {name}: {}", answer.body.trim());
    Ok(())
}

/// Waits until the recurring job has arrived for three seconds after the first arrival of `first`.
async fn arrivals_after(trial: &Trial, sidecar: &Sidecar, first: &str) -> Result<Arrivals> {
    let port = Port { namespace: trial.namespace, pod: &sidecar.pod, number: 8080 };
    wait_for(&format!("{first} arrives, and {RECURRING} after it"), TIMEOUT, async || {
        let arrivals = arrivals_at(&trial.access, port).await?;
        let first = arrivals.get(first).and_then(|times| times.first());
        let last = arrivals.get(RECURRING).and_then(|times| times.last());
        Ok(first.zip(last).is_some_and(|(first, last)| last - first > 3_000).then_some(arrivals))
    })
    .await
}

/// The job `hourly` has a finished tick in both backups. Only the CronJob's has the job `later`.
async fn take_backups(trial: &Trial, file: &Path) -> Result<()> {
    let app = JobApp::start(trial).await?;
    let (sidecar, mut traffic) = (app.sidecar.clone(), Traffic::begin(trial, vec![app]).await?);
    ask(&sidecar, "POST", "hourly", Some(&json!({ "schedule": "@every 1h", "dueTime": "0s", "data": "a" }))).await?;
    let (cluster, file) = (trial.cluster.clone(), file.to_owned());
    let work = async {
        arrivals_after(trial, &sidecar, "hourly").await?;
        spawn_blocking(move || save(&cluster, &file)).await?
    };
    traffic.through(Fault::Unnoticed, "a backup is taken", work).await?;
    traffic.end().await?;
    ask(&sidecar, "POST", "later", Some(&json!({ "dueTime": "24h", "data": "b" }))).await?;
    let log = run_cron_job(&trial.cluster)?;
    ensure!(log.contains("kept: /backups/jobs-"), "{log}");
    Ok(())
}

async fn jobs_go_on(trial: &Trial) -> Result<()> {
    let sidecar = trial.deploy(&JobApp::app("jobs")).await?.remove(0);
    let arrivals = arrivals_after(trial, &sidecar, RECURRING).await?;
    ensure!(!arrivals.contains_key("hourly"), "a finished tick was delivered again");
    for name in ["hourly", "later", "kept-0"] {
        ask(&sidecar, "GET", name, None).await?;
    }
    Ok(())
}

async fn backups_are_restored_before_the_namespace_exists_and_no_finished_tick_comes_again() -> Result<()> {
    let cluster = &Cluster::current()?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("jobs.backup");
    let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    let claim =
        json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": CLAIM }, "spec": spec });
    create(cluster, &claim.to_string())?;
    with_namespace(APPS, async |trial| take_backups(trial, &file).await).await?;

    kubectl(cluster, &["delete", "--timeout=2m", SCHEDULER])?;
    kubectl(cluster, &["delete", "--timeout=2m", "pods,persistentvolumeclaims", PODS])?;
    namespace_is_gone(&Access::running().await?, APPS).await?;
    // This creates the scheduler again.
    compat::change_values(&values()).await?;
    let said = restore(cluster, &file)?;
    ensure!(said.contains(", existing: 0\n") && !said.contains("stored: 0,"), "{said}");
    kubectl(cluster, &["delete", "cronjob/dapr-scheduler-backup"])?;
    let copy = folder.path().join("scheduled").display().to_string();
    with_namespace("restorer", async |trial| {
        let said = messages(trial, &["restore", &copy, "--from-claim", CLAIM], 0).await?;
        let has_both = said.contains("jobs stored: ") && !said.contains("stored: 0,") && !said.contains("existing: 0");
        ensure!(has_both, "{said}");
        Ok(())
    })
    .await?;
    wait_for("the leader keeps the jobs of the missing namespace", TIMEOUT, async || {
        let log = output(&mut cluster.kubectl_command(["logs", "--namespace", NAMESPACE, PODS, "--tail=-1"]))?;
        Ok(log.lines().any(|line| line.contains("deleted in seven days") && line.contains(APPS)).then_some(()))
    })
    .await?;
    with_namespace(APPS, jobs_go_on).await
}
