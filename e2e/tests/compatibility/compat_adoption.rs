//! Applications that work with upstream's control plane can still be deployed with this one. The chart in `adoption`
//! has resources with harmless mistakes, and a sidecar like that of Dapr Shared. Helm 4 waits for them by kstatus, the
//! library that Flux uses too.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, RELEASE, WAIT, sidecar_values};
use cluster::options::{ControlPlane, Up};
use cluster::wait_for;
use e2e::compat::{change_control_plane, values_file};
use e2e::trial::{App, Trial, with_namespace};
use programs::cache::Cache;
use programs::command::{output, output_with_input};
use programs::modules::kstatus;
use programs::ours::chart_folder;
use programs::upstream::{Part, V1_18, V1_18_3};
use serde_json::json;

e2e::tests! {
    EMPTY_CLUSTER.with(&[AllSidecars, Upstream118, Helm4, Kstatus]).about(SERVICES) => [
        applications_that_worked_with_upstream_are_still_deployed,
    ],
}

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compatibility/adoption");
const KINDS: &str = "components,configurations,resiliencies";
/// A new operator needs some time to lead.
const TIMEOUT: Duration = Duration::from_mins(2);

/// Replaces all pods of the chart.
fn deploy(trial: &Trial, timeout: &str) -> Result<()> {
    let mut helm = trial.cluster.helm_4()?;
    helm.args(["upgrade", "--install", "shop", CHART, "--namespace", trial.namespace, "--wait", "--timeout", timeout]);
    output(helm.arg(format!("--set=daprd={}", V1_18.sidecar_image_name()))).map(drop)
}

fn resources(trial: &Trial, format: &str) -> Result<String> {
    trial.cluster.kubectl(&["get", KINDS, "--namespace", trial.namespace, "--output", format])
}

/// Waits until the resources have these conditions. A semicolon ends those of each.
async fn have_conditions(trial: &Trial, conditions: &str) -> Result<()> {
    let each = "go-template={{range .items}}{{range .status.conditions}}{{.type}}={{.status}} {{end}};{{end}}";
    wait_for(&format!("the conditions are {conditions:?}"), TIMEOUT, async || {
        let found = resources(trial, each)?;
        ensure!(found.trim_end() == conditions, "{found}");
        Ok(Some(()))
    })
    .await
}

/// Upgrades to this control plane, and waits until each of the three resources has these conditions.
async fn upgrade(trial: &Trial, flags: &[&str], conditions: &str) -> Result<()> {
    let mut helm = trial.cluster.helm();
    helm.args(["upgrade", RELEASE]).arg(chart_folder()).args(["--namespace", SYSTEM, "--reuse-values"]).args(WAIT);
    output(helm.args(flags).args(sidecar_values().map(|file| format!("--values={}", file.display()))))?;
    have_conditions(trial, &format!("{conditions};").repeat(3)).await
}

fn kstatus_calls_all(trial: &Trial, wanted: &str) -> Result<()> {
    let judged = output_with_input(&mut Command::new(kstatus(&Cache::of_user()?)?), &resources(trial, "json")?)?;
    ensure!(judged.lines().count() >= 3 && judged.lines().all(|line| line.ends_with(wanted)), "{judged}");
    Ok(())
}

/// Upstream's operator leaves the status as it is, like one of ours that is down. So it gets older than the resources.
async fn an_outdated_status_makes_nobody_wait(trial: &Trial) -> Result<()> {
    trial.apply_dapr("Resiliency", "sound", json!({ "spec": { "policies": {}, "targets": {} } })).await?;
    let conditions = "Valid=False ;".repeat(3) + "Valid=True Ready=True ;";
    have_conditions(trial, &conditions).await?;
    output(trial.cluster.helm().args(["rollback", RELEASE, "1", "--namespace", SYSTEM]))?;
    wait_for("only upstream's operator runs", TIMEOUT, async || {
        let images = "--output=jsonpath={.items[*].spec.containers[*].image}";
        let images = trial.cluster.kubectl(&["get", "pods", "--namespace", SYSTEM, "-lapp=dapr-operator", images])?;
        Ok(images.split_whitespace().all(|image| image.ends_with(V1_18_3.version)).then_some(()))
    })
    .await?;
    for name in ["calls", "sound"] {
        let change = r#"--patch={"spec": {"policies": {"timeouts": {"long": "1m"}}}}"#;
        trial.cluster.kubectl(&[
            "patch",
            "resiliency",
            name,
            "--namespace",
            trial.namespace,
            "--type=merge",
            change,
        ])?;
    }
    let ages = "go-template={{range .items}}{{.metadata.generation}}/{{(index .status.conditions 0).observedGeneration}} {{end}}";
    let ages = resources(trial, ages)?;
    ensure!(ages.trim_end() == "1/1 1/1 2/1 2/1", "generation and observed one: {ages}");
    kstatus_calls_all(trial, "Current")
}

async fn applications_that_worked_with_upstream_are_still_deployed() -> Result<()> {
    let values = values_file(&json!({ "global": { "registry": "ghcr.io/dapr", "tag": V1_18_3.version } }))?;
    let chart = Some(V1_18_3.build(&Cache::of_user()?, Part::ControlPlane)?.join("chart"));
    change_control_plane(Up {
        control_plane: ControlPlane::Upstream118,
        chart,
        values: vec![values.path().to_owned()],
        ..Up::default()
    })
    .await?;
    with_namespace("adoption", async |trial| {
        trial.wait_for_injection().await?;
        deploy(trial, "3m")?;
        trial.ready(&App::new("web")).await?;
        let mut check = Command::new(programs::ours::programs()?.join("kubectl-dapr"));
        let checked =
            output(check.args(["check", "--pre", "--timeout=30s"]).env("KUBECONFIG", trial.cluster.kubeconfig()))?;
        ensure!(checked.contains("no known difference from upstream matters"), "{checked}");
        upgrade(trial, &[], "Valid=False ").await?;
        kstatus_calls_all(trial, "Current")?;
        for _ in 0..2 {
            deploy(trial, "3m")?;
            trial.ready(&App::new("web")).await?;
        }
        let warnings = trial.warnings("Deployment", "kiosk").await?;
        ensure!(warnings.is_empty(), "{warnings:?}");

        upgrade(trial, &["--set=dapr_operator.resourceStatus=strict"], "Valid=False Ready=False ").await?;
        kstatus_calls_all(trial, "InProgress")?;
        let waited = deploy(trial, "10s");
        ensure!(waited.as_ref().is_err_and(|error| format!("{error:#}").contains("Resiliency")), "{waited:?}");
        upgrade(trial, &["--set=dapr_operator.resourceStatus=none"], "").await?;
        upgrade(trial, &["--set=dapr_operator.resourceStatus=inform"], "Valid=False ").await?;
        an_outdated_status_makes_nobody_wait(trial).await
    })
    .await
}
