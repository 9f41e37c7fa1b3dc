//! `kubectl dapr` lists real workflows, and says why they stand still, also after their app is gone.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::wait_for;
use e2e::trial::objects::component;
use e2e::trial::{App, Sidecar, Trial, with_namespace};
use programs::progress::say;
use serde_json::{Value, json};

use crate::plugin::compat_check::{item, json};

e2e::tests! {
    OWN_NAMESPACE.about(&[Scheduler, Plugin]) => [workflows_are_listed_and_explained_with_and_without_their_app],
}

const TIMEOUT: Duration = Duration::from_mins(2);

async fn listed(trial: &Trial, id: &str, is_it: impl Fn(&Value) -> bool) -> Result<()> {
    wait_for(&format!("{id} is listed as expected"), TIMEOUT, async || {
        let all = json(trial, &["workflows", "--namespace", trial.namespace]).await?;
        ensure!(is_it(item(&all["workflows"], "id", id)?), "{all:#}");
        Ok(Some(()))
    })
    .await
}

async fn only_those_that_keep_failing_are_stuck(trial: &Trial, sidecar: &Sidecar) -> Result<()> {
    // The SDK of the sample records the wait for an event as a timer.
    let expected = [("loops", "ActivityFails", true), ("delegates", "Child", true), ("gives-up", "Timer", false)];
    for (name, ..) in expected {
        sidecar.ask("POST", &format!("/v1.0/workflows/dapr/{name}/start?instanceID={name}"), None).await?;
    }
    for (id, reason, is_stuck) in expected {
        let is_it = |one: &Value| one["standstill"]["reason"] == reason && one["standstill"]["isStuck"] == is_stuck;
        listed(trial, id, is_it).await?;
        let described = json(trial, &["describe", "workflow", id, "--namespace", trial.namespace]).await?;
        let words = described["standstill"].to_string();
        ensure!(is_it(&described) && words.contains("card is declined") && !words.contains("terminate"), "{words}");
        say(words);
    }
    Ok(())
}

async fn explain(trial: &Trial) -> Result<()> {
    let store = component("state.in-memory", json!([{ "name": "actorStateStore", "value": "true" }]));
    trial.apply_dapr("Component", "store", store).await?;
    let app = App::new("bank").running("payment-service").annotated("dapr.io/app-port", "8080");
    let sidecar = trial.deploy(&app).await?.remove(0);
    for id in ["waits", "ends"] {
        let path = format!("/v1.0/workflows/dapr/settle/start?instanceID={id}");
        wait_for("the worker is connected", TIMEOUT, async || {
            Ok((sidecar.ask("POST", &path, None).await?.status == 202).then_some(()))
        })
        .await?;
        listed(trial, id, |one| one["status"] == "running" && one["standstill"].to_string().contains("approved"))
            .await?;
    }
    sidecar.ask("POST", "/v1.0/workflows/dapr/ends/raiseEvent/approved", Some(&json!("private"))).await?;
    listed(trial, "ends", |one| one["status"] == "completed" && one["name"] == "settle").await?;

    let describe = ["describe", "workflow", "ends", "--namespace", trial.namespace];
    let (plain, whole) =
        (json(trial, &describe).await?, json(trial, &[&describe[..], &["--payloads"]].concat()).await?);
    ensure!(item(&plain["history"], "name", "charge")?["ended"].is_string(), "{plain:#}");
    ensure!(!plain.to_string().contains("private") && whole.to_string().contains("private"), "{whole:#}");

    only_those_that_keep_failing_are_stuck(trial, &sidecar).await?;

    trial.apply(app.replicas(0).deployment()).await?;
    listed(trial, "waits", |one| one["status"] == "unfinished" && one["standstill"]["reason"] == "NoWorker").await
}

async fn workflows_are_listed_and_explained_with_and_without_their_app() -> Result<()> {
    with_namespace("apps-workflows", explain).await
}
