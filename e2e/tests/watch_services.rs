//! The state of the control plane after the other tests, none of which may cause a restart.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use cluster::access::Access;
use cluster::control_plane;
use e2e::quickstart::metrics::INJECTIONS;

#[tokio::test]
async fn every_service_is_ready_and_none_was_restarted() -> Result<()> {
    let access = Access::running().await?;
    for pod in control_plane::pods(&access).await? {
        ensure!(pod.ready, "{} is not ready", pod.name);
        if pod.restarts > 0 {
            let log = control_plane::previous_log(&access, &pod.name).await?;
            bail!("{} was restarted {} times; its log ended with: {log}", pod.name, pod.restarts);
        }
    }
    Ok(())
}

/// The other services may share a node after a rollout, because their new pods also avoid the old ones.
#[tokio::test]
async fn the_replicas_of_placement_and_of_the_scheduler_are_on_different_nodes() -> Result<()> {
    let mut places = BTreeSet::new();
    let pods = control_plane::pods(&Access::running().await?).await?;
    for pod in pods.iter().filter(|pod| ["placement", "scheduler"].contains(&pod.service.name)) {
        ensure!(places.insert((pod.service.name, pod.node.clone())), "{} shares {} with a replica", pod.name, pod.node);
    }
    Ok(())
}

#[tokio::test]
async fn the_injector_counts_its_requests() -> Result<()> {
    let access = Access::running().await?;
    let metrics = control_plane::scrape(&access, "dapr-sidecar-injector").await?;
    let counted = metrics.sum(INJECTIONS);
    ensure!(counted.is_some_and(|count| count >= 4.0), "{INJECTIONS} is {counted:?} after four pods were injected");
    Ok(())
}
