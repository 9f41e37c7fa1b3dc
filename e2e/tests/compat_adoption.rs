//! Applications that work with upstream's control plane can still be deployed with this one. The chart in `adoption`
//! has resources with harmless mistakes, and a sidecar like that of Dapr Shared. Helm 4 waits for them by kstatus, the
//! library that Flux uses too.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::helm::{NAMESPACE as SYSTEM, RELEASE, WAIT, sidecar_values};
use cluster::options::{ControlPlane, Up};
use cluster::wait_for;
use e2e::compat::{change_control_plane, values_file};
use e2e::trial::{App, Trial, with_namespace};
use programs::cache::Cache;
use programs::command::output;
use programs::conda::HELM_4;
use programs::ours::chart_folder;
use programs::upstream::{Part, V1_18};
use serde_json::json;

e2e::tests! {
    EMPTY_CLUSTER.with(&[AllSidecars, Upstream118, Helm4]) => [applications_that_worked_with_upstream_are_still_deployed],
}

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/adoption");
/// A new operator needs some time to lead.
const LIMIT: Duration = Duration::from_mins(2);

/// Replaces all pods of the chart.
fn deploy(trial: &Trial, timeout: &str) -> Result<()> {
    let mut helm =
        cluster::helm::command(&HELM_4.install(&Cache::of_user()?)?.join("helm"), trial.cluster.kubeconfig());
    helm.args(["upgrade", "--install", "shop", CHART, "--namespace", trial.namespace, "--wait", "--timeout", timeout]);
    output(helm.arg(format!("--set=daprd={}", V1_18.sidecar_image_name()))).map(drop)
}

/// Upgrades to this control plane, and waits until each of the three resources has these conditions.
async fn upgrade(trial: &Trial, flags: &[&str], conditions: &str) -> Result<()> {
    let mut helm = trial.cluster.helm();
    helm.args(["upgrade", RELEASE]).arg(chart_folder()).args(["--namespace", SYSTEM, "--reuse-values"]).args(WAIT);
    output(helm.args(flags).args(sidecar_values().map(|file| format!("--values={}", file.display()))))?;
    let each = "--output=go-template={{range .items}}{{range .status.conditions}}{{.type}}={{.status}} {{end}};{{end}}";
    wait_for(&format!("the conditions are {conditions:?}"), LIMIT, async || {
        let found = trial.cluster.kubectl(&[
            "get",
            "components,configurations,resiliencies",
            "--namespace",
            trial.namespace,
            each,
        ])?;
        ensure!(found.trim_end() == format!("{conditions};").repeat(3), "{found}");
        Ok(Some(()))
    })
    .await
}

async fn applications_that_worked_with_upstream_are_still_deployed() -> Result<()> {
    let values = values_file(&json!({ "global": { "registry": "ghcr.io/dapr", "tag": V1_18.version } }))?;
    let chart = Some(V1_18.build(&Cache::of_user()?, Part::ControlPlane)?.join("chart"));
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
        for _ in 0..2 {
            deploy(trial, "3m")?;
            trial.ready(&App::new("web")).await?;
        }
        let warnings = trial.warnings("Deployment", "kiosk").await?;
        ensure!(warnings.is_empty(), "{warnings:?}");

        upgrade(trial, &["--set=dapr_operator.resourceStatus=strict"], "Valid=False Ready=False ").await?;
        let waited = deploy(trial, "10s");
        ensure!(waited.as_ref().is_err_and(|error| format!("{error:#}").contains("Resiliency")), "{waited:?}");
        upgrade(trial, &["--set=dapr_operator.resourceStatus=none"], "").await
    })
    .await
}
