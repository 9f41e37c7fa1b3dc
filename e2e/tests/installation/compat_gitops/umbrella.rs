//! The way of Flux on a strict platform: the chart is a subchart, Helm waits for no pod, and a failure is rolled back.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, RELEASE, sidecar_values};
use cluster::manifests::objects;
use cluster::{Cluster, wait_for};
use e2e::compat::{control_plane_is_rolled_out, values_file};
use e2e::trial::objects::{shared_secret, store_with_prefix_from_secret};
use e2e::trial::{App, Trial, with_namespace};
use programs::command::output;
use programs::ours::chart_folder;
use programs::progress::say;
use serde_json::{Value, json};

use super::examples::example;
use crate::installation::compat_hardened::{enforce, restricted};
use crate::plugin::compat_check::{item, json};
use crate::upgrades::compat_upgrade::hooks_have_cleaned_up;

/// Installs or upgrades a chart that has ours as its subchart, with these values for ours.
fn release(cluster: &Cluster, values: &[Value]) -> Result<String> {
    let umbrella = tempfile::tempdir()?;
    fs::write(umbrella.path().join("Chart.yaml"), "{apiVersion: v2, name: platform, version: 1.0.0+1}")?;
    output(cluster.helm().arg("package").arg(chart_folder()).arg("--destination").arg(umbrella.path().join("charts")))?;
    let sidecar = objects(&sidecar_values().context("the cluster has no nodes")?)?;
    let files = sidecar.iter().chain(values).map(|values| values_file(&json!({ "dapr": values })));
    let (files, mut helm) = (files.collect::<Result<Vec<_>>>()?, cluster.helm());
    helm.args(["upgrade", "--install", RELEASE, "--namespace", SYSTEM]).arg(umbrella.path());
    output(helm.args(files.iter().map(|file| format!("--values={}", file.path().display()))))
}

fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    output(cluster.kubectl_command(line.split(' ')).args(["--namespace", SYSTEM]))
}

/// The app has no token, and leaves the resources of its sidecar to the values.
async fn deploy(trial: &Trial, app: &App) -> Result<()> {
    let mut deployment = restricted(app);
    let pod = &mut deployment["spec"]["template"];
    pod["metadata"]["annotations"].as_object_mut().context("annotations")?.retain(|key, _| !key.ends_with("-request"));
    pod["spec"]["automountServiceAccountToken"] = false.into();
    pod["spec"]["containers"][0]["resources"]["limits"] = json!({ "memory": "64Mi" });
    trial.apply(deployment).await
}

async fn defaults_are_refused(cluster: &Cluster) -> Result<()> {
    release(cluster, &[example("flux.yaml", "/spec/values")?])?;
    wait_for("the policies refuse the default values", Duration::from_mins(1), async || {
        let events = kubectl(cluster, "get events --field-selector=reason=FailedCreate")?;
        Ok((events.contains("needs a sizeLimit") && events.contains("needs a memory limit")).then_some(()))
    })
    .await?;
    output(cluster.helm().args(["uninstall", RELEASE, "--namespace", SYSTEM])).map(drop)
}

async fn run(trial: &Trial) -> Result<()> {
    let cluster = &trial.cluster;
    cluster.kubectl(&["create", "namespace", SYSTEM])?;
    enforce(cluster, SYSTEM)?;
    cluster.admin().apply(&include_str!("policies.yaml"))?;
    defaults_are_refused(cluster).await?;

    let backup = json!({ "schedule": "0 0 29 2 *", "existingClaim": "backups" });
    let own = json!({ "dapr_scheduler": { "backup": backup, "replikas": 5 } });
    let mut values = vec![example("flux.yaml", "/spec/values")?, example("strict-values.yaml", "")?, own];
    release(cluster, &values)?;
    control_plane_is_rolled_out(cluster)?;
    trial.wait_for_injection().await?;
    enforce(cluster, trial.namespace)?;
    trial.apply(shared_secret("one")).await?;
    trial.apply_dapr("Component", "store", store_with_prefix_from_secret(trial)?).await?;
    let first = App::new("first");
    deploy(trial, &first).await?;
    let sidecar = trial.ready(&first).await?.remove(0);
    kubectl(cluster, "create job backup --from=cronjob/dapr-scheduler-backup")?;
    kubectl(cluster, "wait job/backup --for=condition=Complete --timeout=2m")?;

    let report = json(trial, &["check", "--timeout=30s"]).await?;
    for (id, part) in [("chart-warning-1", "dapr_scheduler.replikas"), ("disruption-budgets", "overlap: generated")] {
        let row = item(&report["checks"], "id", id)?;
        say(row.to_string());
        ensure!(row["status"] == "ok" && row.to_string().contains(part), "{row:#}");
    }

    // A missing CRD calls for the first hook. The API server refuses the scheduler after the operator has changed.
    kubectl(cluster, "delete crd mcpservers.dapr.io")?;
    let too_much = json!({ "resources": { "requests": { "memory": "1Ti" } } });
    values.push(json!({ "dapr_operator": { "logLevel": "debug" }, "dapr_scheduler": too_much }));
    let failure = format!("{:#}", release(cluster, &values).err().context("the upgrade has succeeded")?);
    ensure!(failure.contains("1Ti"), "{failure}");
    kubectl(cluster, "get crd mcpservers.dapr.io")?;
    output(cluster.helm().args(["rollback", RELEASE, "--namespace", SYSTEM]))?;
    control_plane_is_rolled_out(cluster)?;
    hooks_have_cleaned_up(cluster).await?;
    sidecar.keeps_state("store").await?;
    let second = App::new("second").annotated("dapr.io/unix-domain-socket-path", "/sockets");
    deploy(trial, &second).await?;
    trial.ready(&second).await.map(drop)
}

pub async fn umbrella_chart_with_the_strict_values_passes_the_policies_and_is_rolled_back() -> Result<()> {
    with_namespace("umbrella", run).await
}
