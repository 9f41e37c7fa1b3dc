//! Jobs of order-processor, and when they came.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use cluster::access::{Access, Port};
use serde::Deserialize;
use serde_json::Value;

use crate::applications::{NAMESPACE, port_of};

const APP: &str = "order-processor";

/// When each job came, in milliseconds since 1970.
pub type Arrivals = BTreeMap<String, Vec<i64>>;

#[derive(Deserialize)]
struct Seen {
    arrivals: Arrivals,
}

/// Schedules a job through the sidecar of a pod.
pub async fn schedule(access: &Access, name: &str, job: &Value) -> Result<()> {
    let pod = access.pod_names(NAMESPACE, APP).await?.pop().context("order-processor has no pod")?;
    access.ask_json(port_of(&pod), "POST", &format!("/jobs/{name}"), Some(job)).await.map(drop)
}

/// Returns the arrivals at one pod.
pub async fn arrivals_at(access: &Access, port: Port<'_>) -> Result<Arrivals> {
    let seen = access.ask_json(port, "GET", "/arrivals", None).await?;
    Ok(serde_json::from_value::<Seen>(seen).context("parse the arrivals at a pod")?.arrivals)
}

/// Returns the arrivals at all pods, in order.
pub async fn arrivals(access: &Access) -> Result<Arrivals> {
    let mut all = Arrivals::new();
    for pod in access.pod_names(NAMESPACE, APP).await? {
        for (name, times) in arrivals_at(access, port_of(&pod)).await? {
            all.entry(name).or_default().extend(times);
        }
    }
    for times in all.values_mut() {
        times.sort_unstable();
    }
    Ok(all)
}
