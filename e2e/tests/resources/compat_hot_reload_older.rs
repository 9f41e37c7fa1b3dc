//! Hot reloading of Components and Subscriptions in unmodified sidecars 1.17 and 1.16, and in 1.16 with a newer gRPC
//! library. These sidecars reload no other kinds.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::wait_for;
use e2e::compat::restart_operator;
use e2e::trial::objects::{component, shared_secret, store_with_prefix_from_secret, subscription};
use e2e::trial::{Sidecar, Trial, Watched, holds_for, on_older_releases, with_namespace};
use futures::future::try_join_all;
use serde_json::json;

e2e::tests! {
    WHOLE_CONTROL_PLANE.with(&[AllSidecars]).about(&[Operator]) => [
        older_sidecars_apply_every_change_and_replace_only_changed_resources,
    ],
}

/// Time limit for a change to reach a sidecar with open streams.
const ARRIVES: Duration = Duration::from_secs(20);
/// A sidecar lists and compares its resources within a second after it has reopened its streams.
const WATCHED: Duration = Duration::from_secs(5);
/// One for Components and one for Subscriptions.
const STREAMS: usize = 2;
/// Start of daprd's log line about a Component or Subscription that is replaced.
const REPLACED: &str = "Closing existing ";

/// Waits until `check` succeeds for all sidecars.
async fn all_have(what: &str, sidecars: &[Sidecar], check: impl AsyncFn(&Sidecar) -> Result<()>) -> Result<()> {
    wait_for(what, ARRIVES, async || {
        for sidecar in sidecars {
            check(sidecar).await?;
        }
        Ok(Some(()))
    })
    .await
}

async fn deploy(trial: &Trial) -> Result<Vec<Sidecar>> {
    let features = json!([{ "name": "HotReload", "enabled": true }]);
    trial.apply_dapr("Configuration", "reloading", json!({ "spec": { "features": features } })).await?;
    let sidecars = try_join_all(on_older_releases("reloading").iter().map(|app| trial.deploy(app))).await?.concat();
    all_have("the feature is on", &sidecars, async |sidecar| {
        ensure!(sidecar.logged("Hot reloading enabled").await? > 0, "{} does not log it", sidecar.pod);
        Ok(())
    })
    .await?;
    Ok(sidecars)
}

/// Returns how many Components and Subscriptions each sidecar has replaced.
async fn replacements(sidecars: &[Sidecar]) -> Result<Vec<usize>> {
    try_join_all(sidecars.iter().map(|sidecar| sidecar.logged(REPLACED))).await
}

async fn components_and_subscriptions_come_change_and_go(trial: &Trial, sidecars: &[Sidecar]) -> Result<()> {
    trial.apply_dapr("Component", "tried", component("state.in-memory", json!([]))).await?;
    trial.apply_dapr("Subscription", "tried", subscription("orders")).await?;
    let are_there = async |sidecar: &Sidecar| {
        sidecar.has("subscriptions", "orders").await?;
        sidecar.keeps_state("tried").await
    };
    all_have("both are created", sidecars, are_there).await?;
    let before = replacements(sidecars).await?;
    let prefix = json!([{ "name": "keyPrefix", "value": "none" }]);
    trial.apply_dapr("Component", "tried", component("state.in-memory", prefix)).await?;
    let mut bulk = subscription("orders");
    bulk["spec"]["bulkSubscribe"] = json!({ "enabled": true });
    trial.apply_dapr("Subscription", "tried", bulk).await?;
    wait_for("both are changed", ARRIVES, async || {
        let now = replacements(sidecars).await?;
        ensure!(now.iter().zip(&before).all(|(now, before)| *now >= before + 2), "{before:?} before, {now:?} now");
        Ok(Some(()))
    })
    .await?;
    all_have("both are there after the change", sidecars, are_there).await?;
    trial.delete_dapr("Component", "tried").await?;
    trial.delete_dapr("Subscription", "tried").await?;
    all_have("both are deleted", sidecars, async |sidecar| {
        sidecar.lacks("components", "tried").await?;
        sidecar.lacks("subscriptions", "orders").await
    })
    .await
}

async fn a_component_follows_its_scopes(trial: &Trial, sidecars: &[Sidecar]) -> Result<()> {
    let (first, others) = sidecars.split_first().context("no sidecar")?;
    let first = std::slice::from_ref(first);
    let ids = on_older_releases("reloading").map(|app| app.id);
    for (scopes, within, without) in [(&ids[..1], first, others), (&ids[1..], others, first)] {
        let mut scoped = component("state.in-memory", json!([]));
        scoped["scopes"] = json!(scopes);
        trial.apply_dapr("Component", "scoped", scoped).await?;
        let what = format!("scopes {scopes:?}");
        all_have(&what, within, async |sidecar| sidecar.keeps_state("scoped").await).await?;
        all_have(&what, without, async |sidecar| sidecar.lacks("components", "scoped").await).await?;
    }
    Ok(())
}

async fn a_rotated_secret_arrives(trial: &Trial, sidecars: &[Sidecar]) -> Result<()> {
    for sidecar in sidecars {
        sidecar.keeps_state("rotating").await?;
    }
    // A value that was saved with the first prefix is not found with the second.
    for (value, is_found) in [("two", false), ("one", true)] {
        trial.apply(shared_secret(value)).await?;
        all_have(&format!("the Secret's value is `{value}`"), sidecars, async |sidecar| {
            let kept = sidecar.kept_state("rotating").await?;
            ensure!(kept.is_some() == is_found, "{} finds {kept:?}", sidecar.pod);
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn a_restart_of_the_operator_replaces_nothing(trial: &Trial, sidecars: &[Sidecar]) -> Result<()> {
    let watched = Watched::from_now(sidecars.iter().cloned(), STREAMS).await?;
    let (replaced, connected) = (replacements(sidecars).await?, watched.reconnections().await?);
    restart_operator(&trial.cluster)?;
    watched.reconnect(&connected).await?;
    holds_for(WATCHED, async || {
        let now = replacements(sidecars).await?;
        ensure!(now == replaced, "replaced {replaced:?} before, {now:?} now");
        watched.are_undisturbed().await
    })
    .await?;
    trial.apply_dapr("Component", "later", component("state.in-memory", json!([]))).await?;
    all_have("a change after the restart", sidecars, async |sidecar| sidecar.keeps_state("later").await).await
}

async fn older_sidecars_apply_every_change_and_replace_only_changed_resources() -> Result<()> {
    with_namespace("hot-older", async |trial| {
        trial.apply(shared_secret("one")).await?;
        trial.apply_dapr("Component", "bus", component("pubsub.in-memory", json!([]))).await?;
        trial.apply_dapr("Component", "rotating", store_with_prefix_from_secret(trial)?).await?;
        trial.apply_dapr("Subscription", "lasting", subscription("lasting")).await?;
        let sidecars = deploy(trial).await?;
        components_and_subscriptions_come_change_and_go(trial, &sidecars).await?;
        a_component_follows_its_scopes(trial, &sidecars).await?;
        a_rotated_secret_arrives(trial, &sidecars).await?;
        a_restart_of_the_operator_replaces_nothing(trial, &sidecars).await?;
        for sidecar in &sidecars {
            sidecar.is_undisturbed().await?;
        }
        Ok(())
    })
    .await
}
