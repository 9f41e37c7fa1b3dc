//! The workflow `settle` of payment-service, which waits for an approval between its two activities.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Port};
use cluster::wait_for;
use serde_json::Value;

use crate::applications::port_of;

const TIMEOUT: Duration = Duration::from_mins(3);

/// Starts a workflow, and waits until its first activity has run.
pub async fn begin(access: &Access, namespace: &str, id: &str) -> Result<()> {
    ask(access, namespace, "POST", &format!("{id}/start")).await?;
    wait_for(&format!("workflow {id} waits for its approval"), TIMEOUT, async || {
        let status = ask(access, namespace, "GET", id).await?;
        ensure!(status["reserved"] == true, "{status}");
        Ok(Some(()))
    })
    .await
}

/// Approves a workflow, and waits until it has ended.
pub async fn end(access: &Access, namespace: &str, id: &str) -> Result<()> {
    let approve = async || ask(access, namespace, "POST", &format!("{id}/approve")).await.map(Some);
    wait_for(&format!("workflow {id} is approved"), TIMEOUT, approve).await?;
    completed(access, namespace, id).await
}

pub async fn completed(access: &Access, namespace: &str, id: &str) -> Result<()> {
    wait_for(&format!("workflow {id} ends"), TIMEOUT, async || {
        let status = ask(access, namespace, "GET", id).await?;
        ensure!(status["status"] == "COMPLETED", "{status}");
        Ok(Some(()))
    })
    .await
}

async fn ask(access: &Access, namespace: &str, method: &str, path: &str) -> Result<Value> {
    let pod = access.pod_names(namespace, "payment-service").await?.pop().context("payment-service has no pod")?;
    access.ask_json(Port { namespace, ..port_of(&pod) }, method, &format!("/workflow/{path}"), None).await
}
