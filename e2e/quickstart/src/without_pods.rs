//! What `make run` can still show if no container starts.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::control_plane::without_pods::scrape;
use cluster::{Cluster, wait_until};
use programs::progress::heading;
use programs::retry::retried;

use crate::applications::yaml_files;

const SERVED: Duration = Duration::from_mins(1);
const NOT_RUN: &str = "\
NOT RUN, because they need containers:
  the scheduler, and the API server's calls of the webhooks
  the backends: Valkey, Kafka, OpenBao and MinIO
  the sample applications and their sidecars
  the building blocks: state management, publish/subscribe, service invocation, bindings, actors, jobs, secrets,
    configuration, distributed lock and workflow
  kubectl dapr check";

/// Applies the Components of the acceptance manifests, and prints what the services report.
pub fn run(cluster: &Cluster) -> Result<()> {
    heading(6, "applying Components, without the sample applications");
    let files = yaml_files("acceptance", |name| name.starts_with("component-"))?;
    for file in &files {
        retried(|| cluster.admin().apply(&std::fs::read_to_string(file)?))?;
    }
    heading(7, "asking the services");
    println!("\nServices as plain processes");
    for (service, metric, least, meaning) in [
        ("sentry", "dapr_sentry_cert_sign_success_total", 3, "certificates issued to the other services"),
        ("operator", "dapr_operator_objects", u32::try_from(files.len())?, "resources served"),
        ("placement", "dapr_placement_leader_status", 1, "leader elected"),
    ] {
        let value = || scrape().ok().and_then(|all| all[service].sum(metric)).unwrap_or(0.0);
        ensure!(wait_until(SERVED, || value() >= f64::from(least)), "{service} has {} {meaning}, not {least}", value());
        println!("  {service:<10} ok      {} {meaning}", value());
    }
    let record = cluster.record();
    println!("\n{NOT_RUN}\n\nTo look at the resources, and to end the processes:");
    println!(
        "  {} --kubeconfig {} get components -A\n  make stop",
        record.kubectl.display(),
        record.kubeconfig.display()
    );
    Ok(())
}
