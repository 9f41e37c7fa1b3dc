//! A change of a Component that does not start ends one sidecar for each replica of the operator, and no more.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::wait_for;
use e2e::compat::restart_operator;
use e2e::trial::objects::{component, shared_secret, subscription};
use e2e::trial::{App, Sidecar, Trial, Watched, holds_for, with_namespace};
use futures::future::{join_all, try_join_all};
use programs::progress::say;
use serde_json::json;
use tokio::time::Instant;

use crate::plugin::compat_check::json;

e2e::tests! {
    WHOLE_CONTROL_PLANE.about(&[Operator, Plugin]) => [
        a_wrong_password_ends_one_sidecar_for_each_operator_and_its_correction_heals_all,
    ],
}

const OPERATORS: usize = 2;
/// The default `initTimeout`, and five seconds.
const TRIAL: Duration = Duration::from_secs(10);
/// Longer than the time between two polls of a sidecar.
const POLLED: Duration = Duration::from_secs(70);
/// The kubelet's longest pause before it starts a container again, and time to start.
const BACK_OFF: Duration = Duration::from_mins(6);

async fn all_serve(sidecars: &[Sidecar]) -> Result<()> {
    try_join_all(sidecars.iter().map(|sidecar| sidecar.kept_state("store"))).await.map(drop)
}

/// Keeps all sidecars under load, waits for the condition of the hold, and returns those that have failed no request.
async fn survivors(trial: &Trial, sidecars: &[Sidecar]) -> Result<Vec<Sidecar>> {
    let (began, mut alive) = (Instant::now(), sidecars.to_vec());
    while began.elapsed() < 2 * TRIAL {
        let answers = join_all(alive.iter().map(|sidecar| sidecar.kept_state("store"))).await;
        alive = alive.into_iter().zip(answers).filter_map(|(it, answer)| answer.is_ok().then_some(it)).collect();
    }
    let ended = sidecars.len() - alive.len();
    ensure!((1..=OPERATORS).contains(&ended), "{ended} sidecars have failed a request");
    wait_for("the Component names the change", POLLED, async || {
        let (status, events) = (status(trial)?, trial.warnings("Component", "store").await?.concat());
        let names_it = |text: &str| text.contains("a change of the Secret shared") && text.contains("of the pod ");
        ensure!(status.contains("ChangeHeld") && names_it(&status) && names_it(&events), "{status} {events}");
        Ok(Some(()))
    })
    .await?;
    Ok(alive)
}

fn status(trial: &Trial) -> Result<String> {
    trial.cluster.kubectl(&["get", "component", "store", "-n", trial.namespace, "--output=jsonpath={.status}"])
}

async fn a_new_pubsub_starts_its_subscription_in_time(trial: &Trial, sidecars: &[Sidecar]) -> Result<()> {
    trial.apply_dapr("Subscription", "orders", subscription("orders")).await?;
    trial.apply_dapr("Component", "bus", component("pubsub.in-memory", json!([]))).await?;
    let began = Instant::now();
    wait_for("all have the pub/sub", TRIAL, async || {
        try_join_all(sidecars.iter().map(|sidecar| sidecar.has("components", "bus"))).await.map(Some)
    })
    .await?;
    say(format!("a good change has reached all sidecars after {:.1?}", began.elapsed()));
    for sidecar in sidecars {
        let event = json!({ "from": sidecar.pod });
        wait_for("the app is handed a message", TRIAL, async || {
            sidecar.ask("POST", "/v1.0/publish/bus/orders", Some(&event)).await?;
            // The sample has no such route, and daprd logs its answer.
            Ok((sidecar.logged("pub/sub event").await? > 0).then_some(()))
        })
        .await?;
    }
    Ok(())
}

async fn a_wrong_password_ends_one_sidecar_for_each_operator_and_its_correction_heals_all() -> Result<()> {
    with_namespace("canary", async |trial| {
        let password = trial.cluster.credentials()?.valkey_password;
        trial.apply(shared_secret(&password)).await?;
        let host = json!({ "name": "redisHost", "value": "valkey.cache.svc:6379" });
        let reference = json!({ "name": "redisPassword", "secretKeyRef": { "name": "shared", "key": "value" } });
        trial.apply_dapr("Component", "store", component("state.redis", json!([host, reference]))).await?;
        let app = |id| App::new(id).running("payment-service").annotated("dapr.io/app-port", "8080").replicas(3);
        let sidecars = try_join_all(["cart", "pay"].map(app).iter().map(|app| trial.deploy(app))).await?.concat();
        a_new_pubsub_starts_its_subscription_in_time(trial, &sidecars).await?;

        trial.apply(shared_secret(&format!("{password}\n"))).await?;
        let alive = survivors(trial, &sidecars).await?;
        wait_for("the plugin names the change", POLLED, async || {
            let apps = json(trial, &["apps", "--namespace", trial.namespace]).await?.to_string();
            let said = ["a change of the Secret shared", "ends in a newline", "restore the former value"];
            ensure!(said.iter().all(|words| apps.contains(words)) && !apps.contains(&password), "{apps}");
            Ok(Some(()))
        })
        .await?;
        let policies = json!({ "spec": { "policies": { "timeouts": { "short": "5s" } }, "targets": { "apps": {} } } });
        trial.apply_dapr("Resiliency", "policies", policies).await?;
        let watched = Watched::from_now(alive.clone(), Watched::STREAMS).await?;
        let before = watched.reconnections().await?;
        restart_operator(&trial.cluster)?;
        watched.reconnect(&before).await?;
        holds_for(POLLED, async || all_serve(&alive).await).await?;
        watched.are_undisturbed().await?;

        trial.apply(shared_secret(&password)).await?;
        wait_for("all sidecars serve again", BACK_OFF, async || {
            all_serve(&sidecars).await?;
            try_join_all(sidecars.iter().map(|sidecar| sidecar.has("resiliencies", "policies"))).await?;
            Ok((!status(trial)?.contains("ChangeHeld")).then_some(()))
        })
        .await?;
        try_join_all(alive.iter().map(|sidecar| sidecar.reloaded_at_most(1))).await.map(drop)
    })
    .await
}
