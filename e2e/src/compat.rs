//! Helpers for the long tests: applications with each supported sidecar, the stored trust bundle of sentry, documented
//! commands, and changes of the control plane.

pub mod app_group;
pub mod argocd;
pub mod bundle;
pub mod interruptions;
pub mod pages;
pub mod placement_hosts;
pub mod registry;
pub mod replicas;
pub mod terminal;
pub mod webhooks;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::control_plane::helm::{RELEASE, acceptance_values};
use cluster::control_plane::installation;
use cluster::options::Up;
use cluster::{Cluster, control_plane, wait_for};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams};
use programs::command::output;
use programs::ours::chart_folder;
use serde_json::Value;
use tempfile::NamedTempFile;

use quickstart::applications::{APPLICATIONS, NAMESPACE, wait_until_ready};

const OPERATOR: &str = "deploy/dapr-operator";
pub const INJECTOR: &str = "deploy/dapr-sidecar-injector";
pub const SENTRY: &str = "deploy/dapr-sentry";
/// Time limit for replaced pods of the operator to end.
const REPLACED: Duration = Duration::from_secs(90);

/// Writes Helm values to a file, which exists as long as the result.
pub fn values_file(values: &Value) -> Result<NamedTempFile> {
    let file = tempfile::Builder::new().suffix(".yaml").tempfile()?;
    std::fs::write(file.path(), values.to_string())?;
    Ok(file)
}

/// Replaces the control plane of the cluster, and waits until the new one is ready.
pub async fn change_control_plane(to: Up) -> Result<()> {
    tokio::task::spawn_blocking(move || installation::install_control_plane(&to, &Cluster::current()?)).await?
}

/// Upgrades this control plane to the acceptance values and these. The cluster must have the images, as it does since
/// the start of the tests.
pub async fn change_values(values: &Value) -> Result<()> {
    let file = values_file(values)?;
    let values = acceptance_values().into_iter().chain([file.path().to_owned()]).collect();
    let options = Up { chart: Some(chart_folder()), values, ..Up::default() };
    tokio::task::spawn_blocking(move || installation::upgrade(&options)).await?
}

/// Replaces all pods of the operator with a rolling update, and waits until the new ones are ready.
pub fn restart_operator(cluster: &Cluster) -> Result<()> {
    restart(cluster, OPERATOR)
}

/// The same for any workload of the control plane.
pub fn restart(cluster: &Cluster, workload: &str) -> Result<()> {
    cluster.kubectl(&["rollout", "restart", "-n", control_plane::NAMESPACE, workload])?;
    wait_for_rollout(cluster, workload)
}

/// Waits until a workload of the control plane has its number of ready pods, all with the current template.
pub fn wait_for_rollout(cluster: &Cluster, workload: &str) -> Result<()> {
    let status = ["rollout", "status", "--timeout=240s", "-n", control_plane::NAMESPACE, workload];
    cluster.kubectl(&status).map(drop)
}

/// Changes the number of replicas of a workload of the control plane, and waits until the remaining pods are ready.
pub fn scale(cluster: &Cluster, workload: &str, replicas: usize) -> Result<()> {
    cluster.kubectl(&["scale", "-n", control_plane::NAMESPACE, workload, &format!("--replicas={replicas}")])?;
    wait_for_rollout(cluster, workload)
}

pub fn replicas(cluster: &Cluster, workload: &str) -> Result<usize> {
    let path = "jsonpath={.spec.replicas}";
    let count = cluster.kubectl(&["get", "-n", control_plane::NAMESPACE, workload, "-o", path])?;
    count.parse().with_context(|| format!("{workload} has {count:?} replicas"))
}

/// Changes the number of replicas of the operator, and waits until no other pods are left.
pub async fn scale_operator(access: &Access, cluster: &Cluster, replicas: usize) -> Result<()> {
    scale(cluster, OPERATOR, replicas)?;
    wait_for(&format!("the operator has {replicas} pods"), REPLACED, async || {
        // Includes terminating pods, because they still serve for a while.
        let all = Api::<Pod>::namespaced(access.client(), control_plane::NAMESPACE);
        let pods = all.list(&ListParams::default().labels("app=dapr-operator")).await?.items.len();
        ensure!(pods == replicas, "it has {pods}");
        Ok(Some(()))
    })
    .await
}

/// Replaces all pods of the applications, and waits until the new ones are ready.
pub async fn restart_applications(access: &Access, cluster: &Cluster) -> Result<()> {
    for (app, _) in APPLICATIONS {
        cluster.kubectl(&["rollout", "restart", "-n", NAMESPACE, &format!("deploy/{app}")])?;
    }
    wait_until_ready(access).await
}

/// Applies the rendered chart with the acceptance values and the CRDs, as a GitOps controller does repeatedly: by
/// server-side apply, with its own field manager. This must not change any object.
pub fn applying_again_changes_nothing(cluster: &Cluster) -> Result<()> {
    let mut helm = cluster.helm();
    helm.args(["template", RELEASE]).arg(chart_folder()).arg("--include-crds");
    helm.args(["--namespace", control_plane::NAMESPACE]);
    for file in acceptance_values() {
        helm.arg("--values").arg(file);
    }
    let file = tempfile::Builder::new().suffix(".yaml").tempfile()?;
    std::fs::write(file.path(), output(&mut helm)?)?;
    let mut diff = cluster.kubectl_command(["diff", "--server-side", "--force-conflicts", "--field-manager=gitops"]);
    let found = diff.arg("--filename").arg(file.path()).output().context("run kubectl")?;
    let [differences, errors] = [found.stdout, found.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
    ensure!(found.status.success(), "{differences}\n{errors}");
    Ok(())
}

pub fn control_plane_is_rolled_out(cluster: &Cluster) -> Result<()> {
    wait_for_rollout(cluster, "deploy,statefulset")
}
