//! Helm never upgrades CRDs. With those of upstream's 1.17 everything works but what they lack, and that works soon after
//! they were upgraded.

use std::time::Duration;

use anyhow::{Context, Result};
use cluster::wait_for;
use e2e::compat::restart_operator;
use e2e::trial::objects::component;
use e2e::trial::{App, Sidecar, Trial, with_namespace};
use programs::ours::chart_folder;
use programs::upstream::V1_17;
use serde_json::json;

e2e::tests! {
    WHOLE_CONTROL_PLANE.about(&[Operator]) => [only_what_older_crds_lack_has_to_wait_for_newer_ones],
}

/// Kinds that 1.17 does not have.
const NEW_KINDS: [&str; 2] = ["mcpservers.dapr.io", "workflowaccesspolicies.dapr.io"];
/// The operator looks for a missing CRD every half minute.
const ARRIVES: Duration = Duration::from_mins(1);

async fn arrives(sidecar: &Sidecar, list: &str, name: &str) -> Result<()> {
    wait_for(&format!("{name} arrives"), ARRIVES, async || sidecar.has(list, name).await.map(Some)).await
}

fn apply_crds(trial: &Trial, folder: &str) -> Result<()> {
    trial.cluster.kubectl(&["apply", "--server-side", "--force-conflicts", "--filename", folder]).map(drop)
}

async fn works_with_older_crds(trial: &Trial) -> Result<Sidecar> {
    trial.cluster.kubectl(&[&["delete", "crd"][..], &NEW_KINDS].concat())?;
    apply_crds(trial, &V1_17.crds()?.display().to_string())?;
    restart_operator(&trial.cluster)?;
    trial.apply_dapr("Component", "early", component("state.in-memory", json!([]))).await?;
    let sidecar = trial.deploy(&App::new("early")).await?.remove(0);
    sidecar.keeps_state("early").await?;
    trial.apply_dapr("Component", "late", component("state.in-memory", json!([]))).await?;
    arrives(&sidecar, "components", "late").await?;
    Ok(sidecar)
}

async fn only_what_older_crds_lack_has_to_wait_for_newer_ones() -> Result<()> {
    with_namespace("older-crds", async |trial| {
        let sidecar = works_with_older_crds(trial).await.context("with the CRDs of 1.17")?;
        apply_crds(trial, &chart_folder().join("crds").display().to_string())?;
        let transport = json!({ "url": "http://127.0.0.1:9/tools" });
        let spec = json!({ "ignoreErrors": true, "endpoint": { "streamableHTTP": transport } });
        trial.apply_dapr("MCPServer", "tools", json!({ "spec": spec })).await?;
        arrives(&sidecar, "mcpServers", "tools").await?;
        sidecar.is_undisturbed().await
    })
    .await
}
