//! New installations: with default values in a cluster that has leftovers, and with the values for production.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, RELEASE, WAIT, sidecar_values};
use cluster::control_plane::installation::load_control_plane;
use cluster::manifests::objects;
use cluster::options::Up;
use e2e::compat::bundle::Bundle;
use e2e::compat::pages::PRODUCTION;
use e2e::compat::terminal::Terminal;
use e2e::compat::values_file;
use e2e::trial::{App, Trial, with_namespace};
use programs::command::output;
use programs::ours::chart_folder;
use programs::progress::say;
use programs::upstream::V1_18_3;
use quickstart::applications::deploy_applications;
use quickstart::test_blocks;
use serde_json::{Value, json};

use crate::plugin::compat_check::{dapr, item, json};
use crate::upgrades::compat_upgrade::{hooks_have_cleaned_up, store_fields_of_1_19};

e2e::tests! {
    EMPTY_CLUSTER.about(&[Sentry, Plugin]) => [an_app_beside_the_control_plane_cannot_read_the_key_of_the_ca],
    EMPTY_CLUSTER.with(&[Helm4]).about(&[Sentry, Plugin]) => [an_uninstalled_release_comes_back_with_its_ca],
    EMPTY_CLUSTER.with(&[Upstream118]).about(&[Operator]) => [an_installation_updates_older_crds_and_keeps_newer_ones],
    EMPTY_CLUSTER.with(&[ShellTools]).reading(&[PRODUCTION]) => [the_values_for_production_work_as_the_manual_says],
}

pub fn production() -> Value {
    objects(&chart_folder().join("examples/production.yaml")).expect("the example is YAML").remove(0)
}

/// Installs or upgrades the chart with default values, apart from these flags.
fn install(mut helm: Command, namespace: &str, flags: &[&str]) -> Result<String> {
    helm.args(["upgrade", "--install", RELEASE]).arg(chart_folder()).args(["--create-namespace", "-n", namespace]);
    output(helm.args(WAIT).args(flags).arg("--values").arg(sidecar_values().context("the cluster has no nodes")?))
}

fn uninstall(cluster: &Cluster, namespace: &str) -> Result<()> {
    let flags = ["--wait", "--cascade=foreground", "--namespace", namespace];
    output(cluster.helm().args(["uninstall", RELEASE]).args(flags)).map(drop)
}

/// The chart's Role for Secrets is for the namespace of the app, which is here that of the release too.
async fn an_app_beside_the_control_plane_cannot_read_the_key_of_the_ca() -> Result<()> {
    with_namespace("together", async |trial| {
        load_control_plane(&Up::default(), &trial.cluster)?;
        let asked =
            format!("--set=dapr_rbac.secretReader.enabled=true,dapr_rbac.secretReader.namespace={}", trial.namespace);
        install(trial.cluster.helm(), trial.namespace, &[&asked])?;
        trial.wait_for_injection().await?;
        let sidecar = trial.deploy(&App::new("curious")).await?.remove(0);
        let answer = sidecar.ask("GET", "/v1.0/secrets/kubernetes/dapr-trust-bundle", None).await?;
        ensure!(answer.body.contains("is forbidden"), "the sidecar answers with status {}", answer.status);
        let user = "--as=system:serviceaccount:default:default";
        let may_read = trial.cluster.kubectl(&["auth", "can-i", "get", "secrets", "--namespace=default", user]);
        ensure!(may_read.is_err(), "the ServiceAccount default may read Secrets");
        uninstall(&trial.cluster, trial.namespace)
    })
    .await
}

/// Gives the stored CA to Helm 4, which then owns these fields of the Secret.
fn put_ca_into_values(cluster: &Cluster, bundle: &Bundle) -> Result<()> {
    let pem = |key: &str| String::from_utf8_lossy(&bundle.data[key]);
    let issuer = json!({ "certPEM": pem("issuer.crt"), "keyPEM": pem("issuer.key") });
    let tls = json!({ "root": { "certPEM": pem("ca.crt") }, "issuer": issuer });
    let file = values_file(&json!({ "dapr_sentry": { "tls": tls } }))?;
    uninstall(cluster, SYSTEM)?;
    cluster.kubectl(&["delete", "secret", "dapr-trust-bundle", "--namespace", SYSTEM])?;
    install(cluster.helm_4()?, SYSTEM, &["--skip-crds", &format!("--values={}", file.path().display())]).map(drop)
}

async fn an_uninstalled_release_comes_back_with_its_ca() -> Result<()> {
    with_namespace("reinstalled", async |trial| {
        let cluster = &trial.cluster;
        load_control_plane(&Up::default(), cluster)?;
        install(cluster.helm(), SYSTEM, &[])?;
        trial.wait_for_injection().await?;
        let (bundle, _) = (Bundle::read(&trial.access).await?, trial.deploy(&App::new("old")).await?);
        let comes_back = async |helm| {
            uninstall(cluster, SYSTEM)?;
            install(helm, SYSTEM, &["--skip-crds"])?;
            ensure!(Bundle::read(&trial.access).await?.ca() == bundle.ca(), "the CA has changed");
            let report = json(trial, &["check", "--timeout=30s"]).await?;
            ensure!(item(&report["checks"], "id", "sidecar-roots")?["status"] == "ok", "{report:#}");
            Ok(())
        };
        comes_back(cluster.helm()).await?;
        put_ca_into_values(cluster, &bundle)?;
        comes_back(cluster.helm_4()?).await?;

        uninstall(cluster, SYSTEM)?;
        let other = ["--set=dapr_sentry.trustDomain=other.example"];
        let refusal = format!("{:#}", install(cluster.helm(), SYSTEM, &other).err().context("it is installed")?);
        say(&refusal);
        let command = refusal.lines().find_map(|line| line.find("kubectl delete").map(|start| &line[start..]));
        Terminal::of(cluster)?.run(command.context("the refusal has no command")?)?;
        let left = cluster.kubectl(&["get", "secret,configmap,service,pvc", "-n", SYSTEM, "--output=name"])?;
        ensure!(!left.contains("dapr"), "the command has left {left}");
        install(cluster.helm(), SYSTEM, &other)?;
        ensure!(Bundle::read(&trial.access).await?.ca() != bundle.ca(), "the removed CA is back");
        Ok(())
    })
    .await
}

fn apply_crds(cluster: &Cluster, files: &Path) -> Result<()> {
    cluster.kubectl(&["apply", "--server-side", "--force-conflicts", "--filename", &files.to_string_lossy()]).map(drop)
}

async fn an_installation_updates_older_crds_and_keeps_newer_ones() -> Result<()> {
    with_namespace("left-crds", async |trial| {
        let cluster = &trial.cluster;
        load_control_plane(&Up::default(), cluster)?;
        apply_crds(cluster, &V1_18_3.crds()?)?;
        apply_crds(cluster, &chart_folder().join("crds/httpendpoints.yaml"))?;
        let path = "/spec/versions/0/schema/openAPIV3Schema/properties/later";
        let patch = json!([{ "op": "add", "path": path, "value": { "type": "string" } }]).to_string();
        cluster.kubectl(&["patch", "crd/httpendpoints.dapr.io", "--type=json", "--patch", &patch])?;
        install(cluster.helm(), SYSTEM, &[])?;
        store_fields_of_1_19(trial).await?;
        let newer: Value = serde_json::from_str(&cluster.kubectl(&["get", "crd/httpendpoints.dapr.io", "-o=json"])?)?;
        ensure!(newer.pointer(path).is_some(), "the newer CRD was replaced");
        hooks_have_cleaned_up(cluster).await
    })
    .await
}

async fn is_spread(trial: &Trial, app: &str) -> Result<()> {
    let pods = trial.access.pods(SYSTEM, app).await?;
    let nodes: BTreeSet<_> = pods.into_iter().filter_map(|pod| pod.spec?.node_name).collect();
    ensure!(nodes.len() == 3, "{app} runs only on {nodes:?}");
    Ok(())
}

async fn the_values_for_production_work_as_the_manual_says() -> Result<()> {
    with_namespace("production", async |trial| {
        let (cluster, terminal) = (&trial.cluster, Terminal::in_release(&trial.cluster)?);
        terminal.run(r#"for image in *.oci.tar; do kind load image-archive "$image"; done"#)?;
        terminal.follow(PRODUCTION)?;
        for app in ["dapr-placement-server", "dapr-scheduler-server"] {
            is_spread(trial, app).await?;
        }
        deploy_applications(&trial.access, None).await?;
        ensure!(test_blocks(&trial.access).await?, "a building block failed");
        cluster.kubectl(&["create", "job", "backup", "--from=cronjob/dapr-scheduler-backup", "-n", SYSTEM])?;
        cluster.kubectl(&["wait", "job/backup", "--for=condition=Complete", "--timeout=2m", "-n", SYSTEM])?;
        let check = dapr(trial, &["check", "--timeout=30s"]).await?;
        ensure!(check.status.success(), "{}", String::from_utf8_lossy(&check.stdout));
        Ok(())
    })
    .await
}
