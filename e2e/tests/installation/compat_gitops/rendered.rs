//! The chart's example for Argo CD, and what `check --pre --filename` says before each sync.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::{acceptance_values, sidecar_values};
use cluster::control_plane::installation::load_control_plane;
use cluster::options::{ControlPlane, Up};
use cluster::{Cluster, reset};
use e2e::compat::argocd::{render, sync};
use e2e::compat::bundle::Bundle;
use e2e::compat::values_file;
use e2e::trial::{App, Trial, with_namespace};
use programs::ours::chart_folder;
use programs::progress::say;
use programs::upstream::V1_18_3;
use quickstart::applications::deploy_applications_as;
use quickstart::test_blocks;
use serde_json::json;
use tempfile::NamedTempFile;

use super::examples::example;
use crate::plugin::compat_check::{item, json};
use crate::upgrades::compat_upgrade::long_form;

async fn is_judged(trial: &Trial, manifests: &NamedTempFile, id: &str, status: &str) -> Result<()> {
    let file = format!("--filename={}", manifests.path().display());
    let report = json(trial, &["check", "--pre", "--timeout=30s", &file]).await?;
    let row = item(&report["checks"], "id", id)?;
    say(row.to_string());
    ensure!(row["status"] == status, "{row:#}");
    Ok(())
}

/// Applies upstream's chart as Argo CD would, and returns the file with its manifests.
fn sync_upstream(cluster: &Cluster) -> Result<NamedTempFile> {
    let chart = V1_18_3.chart()?;
    let global = json!({ "registry": "ghcr.io/dapr", "tag": V1_18_3.version, "ha": { "enabled": true } });
    let file = values_file(&json!({ "global": global, "dapr_sentry": { "trustDomain": "fuse.openova.io" } }))?;
    let (control_plane, values) = (ControlPlane::Upstream118, vec![file.path().to_owned()]);
    let options = Up { control_plane, chart: Some(chart.clone()), values, ..Up::default() };
    load_control_plane(&options, cluster)?;
    let values: Vec<_> = sidecar_values().into_iter().chain(options.values).collect();
    // Several replicas of upstream's sentry would each make a certificate authority.
    let manifests = render(cluster, &chart, &values, &["global.ha.replicaCount=1"])?;
    sync(cluster, &manifests, None).map(|()| manifests)
}

async fn sync_all(trial: &Trial) -> Result<()> {
    let cluster = &trial.cluster;
    let mut synced = sync_upstream(cluster)?;
    deploy_applications_as(&trial.access, None, long_form).await?;
    let bundle = Bundle::read(&trial.access).await?;

    load_control_plane(&Up::default(), cluster)?;
    let ours = |values: &[PathBuf], set: &[&str]| render(cluster, &chart_folder(), values, set);
    let of_example = values_file(&example("argocd.yaml", "/spec/source/helm/valuesObject")?)?;
    let values = [acceptance_values(), vec![of_example.path().to_owned()]].concat();
    is_judged(trial, &ours(&acceptance_values(), &[])?, "manifests-trust-domain", "failed").await?;
    let refusal = format!("{:#}", ours(&values, &[]).err().context("the example lets the trust domain change")?);
    ensure!(refusal.contains("the installed control plane has cluster.local"), "{refusal}");

    let domain = "dapr.dapr_sentry.trustDomain=cluster.local";
    is_judged(trial, &ours(&values, &[domain])?, "manifests-secret-reader", "failed").await?;
    let kept: &str = &format!("{domain},dapr_rbac.secretReader.enabled=true");
    is_judged(trial, &ours(&values, &[kept, "global.actors.enabled=false"])?, "manifests-services", "warning").await?;
    let upgrade = [kept, "dapr_sentry.tls.external=true", "global.logAsJson=true"];
    for (set, row) in [(&[kept][..], "manifests"), (&upgrade, "manifests-ca")] {
        let manifests = ours(&values, set)?;
        is_judged(trial, &manifests, row, "ok").await?;
        sync(cluster, &manifests, Some(&synced))?;
        synced = manifests;
        ensure!(Bundle::read(&trial.access).await?.ca() == bundle.ca(), "{set:?}: the CA has changed");
        ensure!(test_blocks(&trial.access).await?, "{set:?}: a building block fails in the pods from before");
    }

    reset::remove_dapr(cluster)?;
    let values: Vec<_> = sidecar_values().into_iter().chain([of_example.path().to_owned()]).collect();
    sync(cluster, &ours(&values, &[])?, None)?;
    trial.wait_for_injection().await?;
    trial.deploy(&App::new("new")).await.map(drop)
}

pub async fn rendered_manifests_take_over_upgrade_and_install() -> Result<()> {
    with_namespace("rendered", sync_all).await
}
