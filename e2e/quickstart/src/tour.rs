//! Starts the samples, tests every building block, and prints the results.

use std::fmt::Write;
use std::ops::Add;
use std::process::Command;

use anyhow::{Context, Result, bail};
use cluster::access::Access;
use cluster::control_plane::{self, ServicePod};
use cluster::scrape::Scrape;
use cluster::state::ClusterRecord;
use cluster::{Cluster, stuck};
use programs::ours::{self, DEBUG, cluster_profile};
use programs::progress::heading;
use programs::retry::{retried, temporary_cause};
use tokio::runtime::Runtime;

use crate::building_blocks::Samples;
use crate::table::{self, Row};
use crate::{applications, metrics, services};

/// Runs the quick start in a running cluster, and prints the results. Returns whether all tests succeeded.
pub fn run(cluster: &Cluster) -> Result<bool> {
    Runtime::new()?.block_on(async {
        let access = Access::to(cluster).await?;
        applications::deploy_applications(&access, None).await?;
        print_results(cluster, &access, &call_blocks(&access).await?).await
    })
}

/// The same for `make run`, which repeats each step after a timeout.
pub fn run_patiently(cluster: &Cluster) -> Result<bool> {
    let runtime = Runtime::new()?;
    heading(6, "starting the sample applications");
    let access = retried(|| runtime.block_on(Access::to(cluster)))?;
    retried(|| {
        stuck::delete(cluster, applications::NAMESPACE)?;
        let deployed = runtime.block_on(applications::deploy_applications(&access, None));
        deployed.or_else(|error| stuck::ensure_none(cluster, applications::NAMESPACE).and(Err(error)))
    })?;
    heading(7, "calling every building block");
    let mut rows = Vec::new();
    let called = retried(|| {
        rows = runtime.block_on(call_blocks(&access))?;
        let causes: Option<Vec<_>> = rows.iter().filter_map(Row::failure).map(temporary_cause).collect();
        causes.unwrap_or_default().first().map_or(Ok(()), |cause| bail!("{cause}"))
    });
    // Otherwise the table shows what has failed.
    if rows.is_empty() {
        called?;
    }
    retried(|| runtime.block_on(print_results(cluster, &access, &rows)))
}

async fn call_blocks(access: &Access) -> Result<Vec<Row>> {
    Box::pin(Samples::find(access).await?.test_all()).await
}

/// Runs `kubectl dapr check`, and tells how to open the web pages. Returns whether no check failed.
pub fn check(cluster: &Cluster) -> Result<bool> {
    let plugin = ours::programs()?.join("kubectl-dapr");
    let kubeconfig = cluster.kubeconfig();
    println!("\nkubectl dapr check");
    // On a busy machine, the default of a few seconds leaves much unchecked.
    let status = Command::new(&plugin).args(["check", "--timeout=1m", "--kubeconfig"]).arg(kubeconfig).status();
    let status = status.with_context(|| format!("start {}", plugin.display()))?;
    println!("\nTo see this cluster in a browser:\n  {} ui --kubeconfig {}", plugin.display(), kubeconfig.display());
    Ok(status.success())
}

async fn print_results(cluster: &Cluster, access: &Access, rows: &[Row]) -> Result<bool> {
    let pods = control_plane::pods(access).await?;
    let counters = counters(access).await?;
    let metrics = metrics::table(access).await?;
    println!("\n{}", report(cluster.record(), &pods, rows, &counters, &metrics)?);
    Ok(rows.iter().all(|row| !row.failed()) && pods.iter().all(|pod| pod.ready))
}

/// Restarts the applications with another sidecar, tests every building block, and prints the results. Returns whether
/// all tests succeeded.
pub async fn test_sidecar(access: &Access, image: Option<&str>) -> Result<bool> {
    applications::deploy_applications(access, image).await?;
    test_blocks(access).await
}

/// Tests every building block with the running applications, and prints the results. Returns whether all tests
/// succeeded.
pub async fn test_blocks(access: &Access) -> Result<bool> {
    let rows = call_blocks(access).await?;
    println!("{}", table::print_rows(&rows));
    Ok(rows.iter().all(|row| !row.failed()))
}

/// Returns the number of certificates that sentry issued, and of resources that the operator serves, from their
/// metrics.
async fn counters(access: &Access) -> Result<String> {
    let issued = |pod: &Scrape| pod.sum("dapr_sentry_cert_sign_success_total").unwrap_or(0.0);
    let sentry = control_plane::scrape_each(access, "dapr-sentry").await?;
    let operator = control_plane::scrape_each(access, "dapr-operator").await?;
    let certificates = sentry.iter().map(issued).fold(0.0, f64::add);
    // Every replica serves the same objects, but each has its own streams.
    let objects = operator.iter().filter_map(|pod| pod.sum("dapr_operator_objects")).fold(0.0, f64::max);
    let streams = operator.iter().filter_map(|pod| pod.sum("dapr_operator_streams")).fold(0.0, f64::add);
    let mut out = format!("  certificates issued by sentry   {certificates}\n");
    writeln!(out, "  resources served by operator    {objects}, over {streams} open streams of sidecars")?;
    Ok(out)
}

fn report(record: &ClusterRecord, pods: &[ServicePod], rows: &[Row], counters: &str, metrics: &str) -> Result<String> {
    let mut out = String::new();
    writeln!(out, "Control plane in namespace {}\n{}", control_plane::NAMESPACE, services::print(pods))?;
    if cluster_profile() == DEBUG {
        writeln!(
            out,
            "  These are debug builds. `DAPRCP_PROFILE=release make run` shows the memory of released ones.\n"
        )?;
    }
    writeln!(out, "{counters}")?;
    writeln!(out, "Building blocks and backends\n{}", table::print_rows(rows))?;
    writeln!(out, "Metrics\n{metrics}")?;
    let failed = rows.iter().filter(|row| row.failed()).count();
    let unready = pods.iter().filter(|pod| !pod.ready).count();
    if failed + unready == 0 {
        writeln!(out, "Everything works.\n")?;
    } else {
        writeln!(out, "{failed} tests failed, {unready} control-plane pods are not ready.\n")?;
    }
    writeln!(out, "To use kubectl and its plugin with this cluster:")?;
    writeln!(out, "  export KUBECONFIG={}", record.kubeconfig.display())?;
    writeln!(out, "  alias kubectl={}", record.kubectl.display())?;
    writeln!(out, "  export PATH=\"$PATH:{}\"   # for `kubectl dapr`", ours::programs()?.display())?;
    writeln!(out, "Then follow docs/tutorial.md, or try:")?;
    writeln!(out, "  kubectl -n {} get pods,components,subscriptions,resiliencies", applications::NAMESPACE)?;
    writeln!(
        out,
        "  kubectl -n {} rollout restart deploy/dapr-sentry   # sidecars keep working",
        control_plane::NAMESPACE
    )?;
    writeln!(
        out,
        "  kubectl get --raw '/api/v1/namespaces/fuse/pods/<an order-processor pod>:8080/proxy/check/actors'"
    )?;
    writeln!(out, "  make test    # runs the unit tests and the short tests")?;
    writeln!(out, "  make stop    # removes the cluster")?;
    Ok(out)
}
