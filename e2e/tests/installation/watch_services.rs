//! The pods of the control plane. The runner also checks that no test in a namespace of its own restarts one.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use cluster::access::Access;
use cluster::control_plane;
use quickstart::applications::create_probe_pod;
use quickstart::metrics::INJECTIONS;

e2e::tests! {
    OWN_NAMESPACE.short() => [
        the_replicas_of_placement_and_of_the_scheduler_are_on_different_nodes,
        every_service_is_ready,
    ],
    WHOLE_CONTROL_PLANE.short() => [the_injector_counts_its_requests],
}

async fn every_service_is_ready() -> Result<()> {
    let access = Access::running().await?;
    for pod in control_plane::pods(&access).await? {
        ensure!(pod.ready, "{} is not ready", pod.name);
    }
    Ok(())
}

/// The other services may share a node after a rollout, because their new pods also avoid the old ones.
async fn the_replicas_of_placement_and_of_the_scheduler_are_on_different_nodes() -> Result<()> {
    let mut places = BTreeSet::new();
    let pods = control_plane::pods(&Access::running().await?).await?;
    for pod in pods.iter().filter(|pod| ["placement", "scheduler"].contains(&pod.service.name)) {
        ensure!(places.insert((pod.service.name, pod.node.clone())), "{} shares {} with a replica", pod.name, pod.node);
    }
    Ok(())
}

async fn the_injector_counts_its_requests() -> Result<()> {
    let access = Access::running().await?;
    let counted = async || anyhow::Ok(control_plane::scrape(&access, "dapr-sidecar-injector").await?.sum(INJECTIONS));
    let before = counted().await?.unwrap_or(0.0);
    create_probe_pod(&access, "counted").await?;
    let after = counted().await?;
    ensure!(after.is_some_and(|after| after > before), "{INJECTIONS} was {before}, and is {after:?}");
    Ok(())
}
