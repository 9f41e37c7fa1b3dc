//! The way of Argo CD: the chart is rendered without the cluster, applied on the server's side, and pruned.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, RELEASE, acceptance_values, sidecar_values};
use cluster::control_plane::installation::load_control_plane;
use cluster::manifests::objects;
use cluster::options::{ControlPlane, Up};
use cluster::{Cluster, reset};
use e2e::compat::bundle::Bundle;
use e2e::compat::{control_plane_is_rolled_out, values_file};
use e2e::trial::{App, Trial, with_namespace};
use programs::command::{output, output_with_input};
use programs::ours::chart_folder;
use programs::progress::say;
use programs::upstream::V1_18_3;
use quickstart::applications::deploy_applications_as;
use quickstart::test_blocks;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::examples::example;
use crate::plugin::compat_check::{item, json};
use crate::upgrades::compat_upgrade::long_form;

fn render(cluster: &Cluster, chart: &Path, values: &[PathBuf], set: &[&str]) -> Result<NamedTempFile> {
    let (mut helm, file) = (cluster.helm(), NamedTempFile::new()?);
    helm.args(["template", RELEASE]).arg(chart).args(["--include-crds", "--namespace", SYSTEM]);
    helm.args(values.iter().map(|file| format!("--values={}", file.display())));
    std::fs::write(&file, output(helm.args(set.iter().map(|value| format!("--set={value}"))))?)?;
    Ok(file)
}

struct Application<'a> {
    cluster: &'a Cluster,
    applied: Vec<Value>,
}

impl<'a> Application<'a> {
    fn new(cluster: &'a Cluster) -> Result<Self> {
        cluster.kubectl(&["create", "namespace", SYSTEM]).map(|_| Self { cluster, applied: Vec::new() })
    }

    fn kubectl(&self, line: &str, objects: &[&Value]) -> Result<String> {
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
        output_with_input(self.cluster.kubectl_command(line.split(' ')).arg("--filename=-"), &list.to_string())
    }

    fn sync(&mut self, manifests: &NamedTempFile) -> Result<()> {
        let mut wanted = objects(manifests.path())?;
        for object in wanted.iter_mut().filter(|object| object["metadata"]["namespace"].is_null()) {
            object["metadata"]["namespace"] = SYSTEM.into();
        }
        let (crds, others): (Vec<_>, Vec<_>) = wanted.iter().partition(|it| it["kind"] == "CustomResourceDefinition");
        let apply = "apply --server-side --force-conflicts --field-manager=argocd-controller";
        self.kubectl(apply, &crds)?;
        self.kubectl("wait --for=condition=Established", &crds)?;
        self.kubectl(apply, &others)?;
        let key = |it: &Value| json!([it["kind"], it["metadata"]["namespace"], it["metadata"]["name"]]);
        for gone in self.applied.iter().filter(|old| wanted.iter().all(|new| key(new) != key(old))) {
            if !self.kubectl("get --output=jsonpath={..annotations}", &[gone])?.contains("Prune=false") {
                say(self.kubectl("delete", &[gone])?);
            }
        }
        self.applied = wanted;
        control_plane_is_rolled_out(self.cluster)
    }
}

async fn is_judged(trial: &Trial, manifests: &NamedTempFile, id: &str, status: &str) -> Result<()> {
    let file = format!("--filename={}", manifests.path().display());
    let report = json(trial, &["check", "--pre", "--timeout=30s", &file]).await?;
    let row = item(&report["checks"], "id", id)?;
    say(row.to_string());
    ensure!(row["status"] == status, "{row:#}");
    Ok(())
}

fn sync_upstream(application: &mut Application<'_>) -> Result<()> {
    let (cluster, chart) = (application.cluster, V1_18_3.chart()?);
    let global = json!({ "registry": "ghcr.io/dapr", "tag": V1_18_3.version, "ha": { "enabled": true } });
    let file = values_file(&json!({ "global": global, "dapr_sentry": { "trustDomain": "fuse.openova.io" } }))?;
    let (control_plane, values) = (ControlPlane::Upstream118, vec![file.path().to_owned()]);
    let options = Up { control_plane, chart: Some(chart.clone()), values, ..Up::default() };
    load_control_plane(&options, cluster)?;
    let values: Vec<_> = sidecar_values().into_iter().chain(options.values).collect();
    // Several replicas of upstream's sentry would each make a certificate authority.
    application.sync(&render(cluster, &chart, &values, &["global.ha.replicaCount=1"])?)
}

async fn sync_all(trial: &Trial) -> Result<()> {
    let cluster = &trial.cluster;
    let mut application = Application::new(cluster)?;
    sync_upstream(&mut application)?;
    deploy_applications_as(&trial.access, None, long_form).await?;
    let bundle = Bundle::read(&trial.access).await?;

    load_control_plane(&Up::default(), cluster)?;
    let ours = |values: &[PathBuf], set: &[&str]| render(cluster, &chart_folder(), values, set);
    let of_example = values_file(&example("argocd.yaml", "/spec/source/helm/valuesObject")?)?;
    let values = [acceptance_values(), vec![of_example.path().to_owned()]].concat();
    is_judged(trial, &ours(&acceptance_values(), &[])?, "manifests-trust-domain", "failed").await?;
    let refusal = format!("{:#}", ours(&values, &[]).err().context("the example lets the trust domain change")?);
    ensure!(refusal.contains("the installed control plane has cluster.local"), "{refusal}");

    let kept = "dapr.dapr_sentry.trustDomain=cluster.local";
    is_judged(trial, &ours(&values, &[kept, "global.actors.enabled=false"])?, "manifests-services", "warning").await?;
    let upgrade = [kept, "dapr_sentry.tls.external=true", "global.logAsJson=true"];
    for (set, row) in [(&[kept][..], "manifests"), (&upgrade, "manifests-ca")] {
        let manifests = ours(&values, set)?;
        is_judged(trial, &manifests, row, "ok").await?;
        application.sync(&manifests)?;
        ensure!(Bundle::read(&trial.access).await?.ca() == bundle.ca(), "{set:?}: the CA has changed");
        ensure!(test_blocks(&trial.access).await?, "{set:?}: a building block fails in the pods from before");
    }

    reset::remove_dapr(cluster)?;
    let values: Vec<_> = sidecar_values().into_iter().chain([of_example.path().to_owned()]).collect();
    Application::new(cluster)?.sync(&ours(&values, &[])?)?;
    trial.wait_for_injection().await?;
    trial.deploy(&App::new("new")).await.map(drop)
}

pub async fn rendered_manifests_take_over_upgrade_and_install() -> Result<()> {
    with_namespace("rendered", sync_all).await
}
