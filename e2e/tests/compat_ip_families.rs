//! Every building block works on a cluster with only IPv6, and on one with both families and IPv6 first. Each replaces
//! the running cluster, so this file runs last.

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::kind::IpFamily;
use cluster::options::Up;
use cluster::{Cluster, control_plane};
use e2e::compat::{change_control_plane, ours, print_failure};
use e2e::quickstart::test_sidecar;

/// `is_ipv6`: for each address of a pod.
async fn works_with(ip_family: IpFamily, is_ipv6: &[bool]) -> Result<()> {
    change_control_plane(Up { ip_family, ..ours() }).await?;
    let access = Access::running().await?;
    ensure!(test_sidecar(&access, None).await?, "a building block failed, see the rows above");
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "replaces the cluster twice: run `make test-compat`"]
async fn every_building_block_works_with_ipv6_and_with_both_families() -> Result<()> {
    for (family, is_ipv6) in [(IpFamily::Ipv6, &[true][..]), (IpFamily::Dual, &[true, false])] {
        if let Err(failure) = works_with(family, is_ipv6).await.with_context(|| format!("{family:?}")) {
            print_failure(&Cluster::current()?, &failure);
            return Err(failure);
        }
    }
    Ok(())
}
