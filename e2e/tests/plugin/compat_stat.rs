//! `kubectl dapr stat` counts what real sidecars do.

use anyhow::{Result, ensure};
use e2e::trial::objects::component;
use e2e::trial::{App, Trial, with_namespace};
use serde_json::json;

use crate::plugin::compat_check::{item, json};

e2e::tests! {
    OWN_NAMESPACE.about(&[Plugin]) => [stat_shows_the_errors_and_latencies_of_calls_and_components],
}

/// Half of the calls fail.
async fn measure(trial: &Trial) -> Result<()> {
    trial.apply_dapr("Component", "carts", component("state.in-memory", json!([]))).await?;
    trial.deploy(&App::new("bank").running("payment-service").annotated("dapr.io/app-port", "8080")).await?;
    let cart = trial.deploy(&App::new("cart")).await?.remove(0);
    let load = async || loop {
        cart.ask("GET", "/v1.0/invoke/bank/method/healthz", None).await?;
        cart.ask("POST", "/v1.0/invoke/bank/method/api/charge/unreachable-bank/1", None).await?;
        cart.ask("GET", "/v1.0/state/carts/1", None).await?;
    };
    let arguments = ["stat", "--namespace", trial.namespace];
    let stat = tokio::select! {
        stat = json(trial, &arguments) => stat?,
        failed = load() => return failed,
    };
    let (calls, state) = (item(&stat["flows"], "kind", "call")?, item(&stat["flows"], "kind", "state")?);
    ensure!(calls["name"] == "bank" && state["name"] == "carts" && state["errorRatio"] == 0.0, "{stat:#}");
    for figures in [calls, &item(&stat["apps"], "appId", "bank")?["inbound"]] {
        ensure!(figures["errorRatio"].as_f64().is_some_and(|ratio| (0.3..0.7).contains(&ratio)), "{stat:#}");
        ensure!(figures["p95Ms"].as_f64() > Some(0.0), "{stat:#}");
    }
    ensure!(stat["sidecars"][0]["memoryBytes"].as_f64() > Some(1e7), "{stat:#}");
    Ok(())
}

async fn stat_shows_the_errors_and_latencies_of_calls_and_components() -> Result<()> {
    with_namespace("apps-stat", measure).await
}
