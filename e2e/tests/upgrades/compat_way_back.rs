//! Two ways back to upstream's control plane: Helm's own after a failed upgrade, and a later one that keeps the jobs.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Port;
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, RELEASE};
use cluster::options::ControlPlane;
use cluster::wait_for;
use e2e::compat::control_plane_is_rolled_out;
use e2e::traffic::jobs::JobApp;
use e2e::trial::objects::component;
use e2e::trial::{App, Sidecar, Trial, with_namespace};
use programs::command::output;
use programs::ours::chart_folder;
use programs::progress::say;
use programs::upstream::V1_18;
use quickstart::jobs::{Arrivals, arrivals_at};
use serde_json::{Value, json};

use crate::plugin::compat_check::messages;
use crate::upgrades::compat_upgrade::{Change, Installed, hooks_have_cleaned_up};

e2e::tests! {
    EMPTY_CLUSTER.with(&[AllSidecars, Upstream119]).about(&[Operator, Scheduler, Plugin]) => [
        a_failed_upgrade_is_undone_and_a_later_rollback_keeps_the_jobs,
    ],
}

const UPSTREAM: Installed = Installed::upstreams(ControlPlane::Upstream, false);
const TIMEOUT: Duration = Duration::from_mins(3);

fn app() -> App {
    JobApp::app("sleeper")
        .with_env("ACTOR_TYPE", "sleeper")
        .annotated("dapr.io/sidecar-image", &V1_18.sidecar_image_name())
}

async fn start_app(trial: &Trial) -> Result<Sidecar> {
    trial.wait_for_injection().await?;
    Ok(trial.deploy(&app()).await?.remove(0))
}

async fn stop_app(trial: &Trial) -> Result<()> {
    trial.apply(app().replicas(0).deployment()).await?;
    let pods = ["get", "pods", "--namespace", trial.namespace, "--output=name"];
    wait_for("the app has stopped", TIMEOUT, async || Ok(trial.cluster.kubectl(&pods)?.trim().is_empty().then_some(())))
        .await
}

async fn ask(sidecar: &Sidecar, method: &str, path: &str, body: Option<Value>) -> Result<String> {
    wait_for(path, TIMEOUT, async || {
        let answer = sidecar.ask(method, path, body.as_ref()).await?;
        ensure!(answer.status < 300, "{}", answer.body);
        Ok(Some(answer.body))
    })
    .await
}

fn job(name: &str) -> String {
    format!("/v1.0-alpha1/jobs/{name}")
}

async fn schedule(sidecar: &Sidecar, name: &str, due: &str, data: &str) -> Result<()> {
    let body = json!({ "dueTime": due, "schedule": "@every 1h", "data": data, "overwrite": true });
    ask(sidecar, "POST", &job(name), Some(body)).await.map(drop)
}

async fn arrive(trial: &Trial, sidecar: &Sidecar, names: &[String]) -> Result<Arrivals> {
    wait_for("all arrive", TIMEOUT, async || {
        let arrivals =
            arrivals_at(&trial.access, Port { namespace: trial.namespace, pod: &sidecar.pod, number: 8080 }).await?;
        let missing: Vec<_> = names.iter().filter(|name| !arrivals.contains_key(*name)).collect();
        ensure!(missing.is_empty(), "{missing:?} are missing");
        Ok(Some(arrivals))
    })
    .await
}

/// No node has room for the new scheduler. Helm gives up while the second hook waits for it, and rolls back.
async fn atomic_upgrade_fails(trial: &Trial) -> Result<()> {
    let get = |what: &str, path: &str| {
        let path = format!("--output=jsonpath={path}");
        trial
            .cluster
            .kubectl(&["get", "--namespace", SYSTEM, &path].into_iter().chain(what.split(' ')).collect::<Vec<_>>())
    };
    let uids = || {
        let healthy = "pods dapr-scheduler-server-0 dapr-scheduler-server-1 dapr-placement-server-0";
        anyhow::Ok((get(healthy, "{.items[*].metadata.uid}")?, get("pods dapr-scheduler-server-2", "{.metadata.uid}")?))
    };
    let (before, mut helm) = (uids()?, trial.cluster.helm());
    helm.args(["upgrade", RELEASE]).arg(chart_folder()).args(["--namespace", SYSTEM, "--reuse-values", "--atomic"]);
    helm.args(["--timeout=60s", "--set-string=dapr_scheduler.resources.requests.cpu=1000"]);
    let error = format!("{:#}", output(&mut helm).err().context("the upgrade has succeeded")?);
    ensure!(error.contains("rolled back") && error.contains("post-upgrade"), "{error}");
    wait_for("the hook follows the rollback", TIMEOUT, async || {
        let strategies = get("statefulsets", "{..updateStrategy.type}")?;
        ensure!(!strategies.contains("OnDelete"), "{strategies}");
        Ok(Some(()))
    })
    .await?;
    control_plane_is_rolled_out(&trial.cluster)?;
    say(trial.cluster.kubectl(&["logs", "--namespace", SYSTEM, "job/dapr-upgrade-finish"])?);
    say(messages(trial, &["upgrade", "finish"], 0).await?);
    let after = uids()?;
    ensure!(
        after.0 == before.0 && after.1 != before.1,
        "not only the last scheduler was replaced: {before:?}, {after:?}"
    );
    hooks_have_cleaned_up(&trial.cluster).await
}

/// Returns the names of what is due only after the app has stopped.
async fn use_our_scheduler(trial: &Trial) -> Result<Vec<String>> {
    let sidecar = &start_app(trial).await?;
    ask(sidecar, "DELETE", &job("cancelled"), None).await?;
    schedule(sidecar, "changed", "24h", "second").await?;
    schedule(sidecar, "ticked", "0s", "").await?;
    arrive(trial, sidecar, &["ticked".into()]).await?;
    // The store may have the workflow of an earlier run.
    let workflow = format!("sleeping-{}", rand::random::<u32>());
    let start = format!("/v1.0/workflows/dapr/instalments/start?instanceID={workflow}");
    ask(sidecar, "POST", &start, Some(json!({ "seconds": 45 }))).await?;
    ask(sidecar, "POST", "/v1.0/actors/sleeper/1/reminders/reminder", Some(json!({ "dueTime": "45s" }))).await?;
    let mut names: Vec<_> = (0..50).map(|number| format!("later-{number}")).collect();
    for name in &names {
        schedule(sidecar, name, "45s", "").await?;
    }
    names.extend([workflow, "reminder".into()]);
    stop_app(trial).await.map(|()| names)
}

async fn there_and_back(trial: &Trial) -> Result<()> {
    let (values, parent) = (UPSTREAM.values()?, tempfile::tempdir()?);
    UPSTREAM.install(values.path()).await?;
    let password = trial.cluster.credentials()?.valkey_password;
    let store = [("redisHost", "valkey.cache.svc:6379"), ("redisPassword", &password), ("actorStateStore", "true")];
    let store = component("state.redis", json!(store.map(|(name, value)| json!({ "name": name, "value": value }))));
    trial.apply_dapr("Component", "store", store).await?;
    let sidecar = start_app(trial).await?;
    for name in ["cancelled", "changed"] {
        schedule(&sidecar, name, "24h", "first").await?;
    }
    stop_app(trial).await?;
    atomic_upgrade_fails(trial).await?;

    UPSTREAM.change(trial, Change::ReuseValues, values.path()).await?;
    let due = use_our_scheduler(trial).await?;
    let folder = &parent.path().join("backup").display().to_string();
    let restore = async |arguments: &[&str], code, expected: &str| {
        let printed = messages(trial, &[&["restore"], arguments].concat(), code).await?;
        say(&printed);
        ensure!(printed.contains(expected), "{expected:?} is missing");
        Ok(printed)
    };
    messages(trial, &["backup", folder, "--only=jobs"], 0).await?;
    restore(&[folder, "--replace-jobs"], 2, "only for upstream's scheduler").await?;
    restore(&[&format!("{folder}-early"), "--from-volumes"], 2, "still runs").await?;
    UPSTREAM.change(trial, Change::Rollback, values.path()).await?;

    restore(&[folder, "--replace-jobs", "--dry-run"], 0, "in upstream's scheduler: 2").await?;
    // Without the backup, as after a rollback that nobody has prepared.
    let (left, both) =
        (&parent.path().join("left").display().to_string(), "upstream's stays: app||way-back||sleeper||changed\n");
    let printed = restore(&[left, "--from-volumes"], 0, both).await?;
    ensure!(printed.contains("existing: 1\n") && !printed.contains("warning"), "not all stores were read");
    restore(&[folder], 0, "jobs stored: 0,").await?;
    let printed = restore(&[folder, "--replace-jobs"], 0, "existing: 0\n").await?;
    let sidecar = &start_app(trial).await?;
    ensure!(!arrive(trial, sidecar, &due).await?.contains_key("ticked"), "a finished tick was delivered again");
    ensure!(sidecar.ask("GET", &job("cancelled"), None).await?.body.contains("not found"), "a deleted job is back");

    let saved =
        printed.lines().find_map(|line| line.strip_prefix("saved the scheduler's jobs: ")).context("a folder")?;
    restore(&[saved], 0, "should be stopped").await?;
    for (name, data) in [("cancelled", "first"), ("changed", "second")] {
        let found = ask(sidecar, "GET", &job(name), None).await?;
        ensure!(found.contains(data), "{found}");
    }
    Ok(())
}

async fn a_failed_upgrade_is_undone_and_a_later_rollback_keeps_the_jobs() -> Result<()> {
    with_namespace("way-back", there_and_back).await
}
