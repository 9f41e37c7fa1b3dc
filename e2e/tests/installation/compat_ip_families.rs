//! Every building block works on a cluster with only IPv6, and on one with both families and IPv6 first.

use anyhow::{Result, ensure};
use cluster::access::Access;
use cluster::control_plane;
use cluster::mode::{IpFamily, Platform};
use quickstart::test_blocks;

e2e::tests! {
    WHOLE_CONTROL_PLANE.on(Platform::with(IpFamily::Ipv6)).about(SIDECARS_PEERS) => [
        every_building_block_works_with_ipv6,
    ],
    WHOLE_CONTROL_PLANE.on(Platform::with(IpFamily::Dual)).about(SIDECARS_PEERS) => [
        every_building_block_works_with_both_families,
    ],
}

/// `is_ipv6`: for each address of a pod.
async fn works_with(is_ipv6: &[bool]) -> Result<()> {
    let access = Access::running().await?;
    ensure!(test_blocks(&access).await?, "a building block failed, see the rows above");
    for service in control_plane::SERVICES {
        for pod in access.pods(control_plane::NAMESPACE, service.app).await? {
            let addresses = pod.status.and_then(|status| status.pod_ips).unwrap_or_default();
            let families: Vec<_> = addresses.iter().map(|address| address.ip.contains(':')).collect();
            ensure!(families == is_ipv6, "{} has the addresses {addresses:?}", service.name);
        }
        let metrics = control_plane::scrape_each(&access, service.app).await?;
        let answer = metrics.iter().all(|pod| pod.sum("process_resident_memory_bytes").is_some());
        ensure!(answer, "the metrics of {} cannot be read", service.name);
    }
    Ok(())
}

async fn every_building_block_works_with_ipv6() -> Result<()> {
    works_with(&[true]).await
}

async fn every_building_block_works_with_both_families() -> Result<()> {
    works_with(&[true, false]).await
}
