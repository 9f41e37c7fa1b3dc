//! The memory of idle services. It depends on link-time optimisation, so `make release` runs these tests.

use anyhow::Context;
use anyhow::{Result, ensure};
use cluster::access::Access;
use cluster::control_plane::{self, Memory};
use serde_json::{Value, json};

e2e::tests! {
    NEW_INSTALLATION.released() => [the_memory_of_idle_services_is_within_its_limits],
    NEW_INSTALLATION.values(without_placement).released() => [
        the_idle_control_plane_without_placement_is_within_its_memory,
    ],
}

/// Limits for an idle service in KiB. Most of the first is the mapped program file.
const RSS_BOUND: u64 = 18 * 1024;
const ANON_BOUND: u64 = 8 * 1024;
/// The program of the scheduler also has a database and all of placement.
const SCHEDULER_RSS_BOUND: u64 = 24 * 1024;
/// For all services together, with HA.
const TOTAL_BOUND: u64 = 200 * 1024;

async fn memory_of_pods() -> Result<Vec<(String, Memory)>> {
    let pods = control_plane::pods(&Access::running().await?).await?.into_iter().filter(|pod| pod.ours);
    let measured = pods.map(|pod| {
        let memory = pod.memory.with_context(|| format!("{} has no process in this machine's /proc", pod.name))?;
        println!("{}: {memory:?}", pod.name);
        Ok((pod.name, memory))
    });
    let all = measured.collect::<Result<Vec<_>>>()?;
    ensure!(!all.is_empty(), "no pod is of this control plane");
    Ok(all)
}

async fn the_memory_of_idle_services_is_within_its_limits() -> Result<()> {
    for (pod, memory) in memory_of_pods().await? {
        let rss_bound = if pod.starts_with("dapr-scheduler") { SCHEDULER_RSS_BOUND } else { RSS_BOUND };
        let fits = memory.rss_kib <= rss_bound && memory.anon_kib <= ANON_BOUND;
        ensure!(fits, "{pod} has {memory:?}; allowed are {rss_bound} and {ANON_BOUND}");
    }
    Ok(())
}

fn without_placement() -> Value {
    json!({ "dapr": { "global": { "scheduler": { "placement": { "enabled": true } } } } })
}

async fn the_idle_control_plane_without_placement_is_within_its_memory() -> Result<()> {
    let kib: u64 = memory_of_pods().await?.iter().map(|(_, memory)| memory.rss_kib).sum();
    ensure!(kib <= TOTAL_BOUND, "the pods have {kib} KiB of resident memory; allowed are {TOTAL_BOUND}");
    Ok(())
}
