//! The memory of idle services. `make test-compat` runs this test, because it builds the services as released.

use anyhow::{Result, ensure};
use cluster::Cluster;
use cluster::access::Access;
use cluster::control_plane::{self, Memory, NAMESPACE};
use e2e::compat::control_plane_is_rolled_out;

/// Limits for an idle service in KiB. Most of the first is the mapped program file.
const RSS_BOUND: u64 = 18 * 1024;
const ANON_BOUND: u64 = 8 * 1024;
/// The program of the scheduler also has a database and all of placement.
const SCHEDULER_RSS_BOUND: u64 = 24 * 1024;

#[tokio::test]
#[ignore = "needs the services as released: run `make test-compat`"]
async fn the_memory_of_idle_services_is_within_its_limits() -> Result<()> {
    let (access, cluster) = (Access::running().await?, Cluster::current()?);
    // The load of earlier tests must not count.
    cluster.kubectl(&["rollout", "restart", "deploy,statefulset", "--namespace", NAMESPACE])?;
    control_plane_is_rolled_out(&cluster)?;
    let mut too_large = Vec::new();
    for pod in control_plane::pods(&access).await?.into_iter().filter(|pod| pod.ours) {
        let Some(Memory { rss_kib, anon_kib }) = pod.memory else {
            // The processes are only visible if the cluster uses this machine's kernel.
            println!("{}: memory cannot be read from this machine's /proc", pod.name);
            continue;
        };
        println!("{}: VmRSS {rss_kib} KiB, RssAnon {anon_kib} KiB", pod.name);
        let rss_bound = if pod.name.starts_with("dapr-scheduler") { SCHEDULER_RSS_BOUND } else { RSS_BOUND };
        if rss_kib > rss_bound || anon_kib > ANON_BOUND {
            too_large.push(pod.name);
        }
    }
    ensure!(too_large.is_empty(), "{too_large:?} have more memory than allowed");
    Ok(())
}
