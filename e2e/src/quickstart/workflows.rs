//! The workflow `settle` of payment-service, which waits for an approval between its two activities.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::wait_for;
use serde_json::Value;

use super::applications::{NAMESPACE, port_of};

const LIMIT: Duration = Duration::from_mins(3);

/// Starts a workflow, and waits until its first activity has run.
pub async fn begin(access: &Access, id: &str) -> Result<()> {
    ask(access, "POST", &format!("{id}/start")).await?;
    wait_for(&format!("workflow {id} waits for its approval"), LIMIT, async || {
        let status = ask(access, "GET", id).await?;
        ensure!(status["reserved"] == true, "{status}");
        Ok(Some(()))
    })
    .await
}

/// Approves a workflow, and waits until it has ended.
pub async fn end(access: &Access, id: &str) -> Result<()> {
    let approve = async || ask(access, "POST", &format!("{id}/approve")).await.map(Some);
    wait_for(&format!("workflow {id} is approved"), LIMIT, approve).await?;
    wait_for(&format!("workflow {id} ends"), LIMIT, async || {
        let status = ask(access, "GET", id).await?;
        ensure!(status["status"] == "COMPLETED", "{status}");
        Ok(Some(()))
    })
    .await
}

async fn ask(access: &Access, method: &str, path: &str) -> Result<Value> {
    let pod = access.pod_names(NAMESPACE, "payment-service").await?.pop().context("payment-service has no pod")?;
    access.ask_json(port_of(&pod), method, &format!("/workflow/{path}"), None).await
}
