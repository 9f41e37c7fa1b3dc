//! The control plane runs in a namespace that enforces the Pod Security level `restricted`, and serves applications:
//! with default values and user ids as on OpenShift, with hardened values, and with rights in chosen namespaces only.
//! `make test-compat` runs this test, because it replaces every pod of the control plane several times.

use std::os::unix::fs::MetadataExt;

use anyhow::{Context, Result, ensure};
use cluster::helm::{NAMESPACE as SYSTEM, RELEASE, WAIT};
use cluster::{Cluster, control_plane};
use e2e::compat::{SENTRY, control_plane_is_rolled_out, print_failure, restart, restore_values};
use e2e::quickstart::applications::NAMESPACE;
use e2e::trial::objects::{shared_secret, store_with_prefix_from_secret};
use e2e::trial::{App, Trial, with_namespace};
use programs::command::output;
use programs::ours::chart_folder;
use serde_json::{Value, json};

const TRIAL: &str = "compat-hardened";
/// From the range that OpenShift gives to a namespace.
const RANDOM_ID: u32 = 1_000_730_000;
const LEVEL: &str = "pod-security.kubernetes.io/enforce";

fn enforce(cluster: &Cluster, namespace: &str, level: &str) -> Result<()> {
    cluster.kubectl(&["label", "namespace", namespace, "--overwrite", &format!("{LEVEL}{level}")]).map(drop)
}

/// Does to all pods what OpenShift does to those that name no ids. `null` undoes it.
fn assign_ids(cluster: &Cluster, user: &Value, group: &Value) -> Result<()> {
    let ids = json!({ "runAsUser": user, "runAsGroup": group, "fsGroup": user });
    let patch = json!({ "spec": { "template": { "spec": { "securityContext": ids } } } }).to_string();
    for workload in cluster.kubectl(&["get", "deploy,statefulset", "--namespace", SYSTEM, "--output=name"])?.lines() {
        cluster.kubectl(&["patch", workload, "--namespace", SYSTEM, "--patch", &patch])?;
    }
    Ok(())
}

/// Adds values to those of the release.
fn upgrade(cluster: &Cluster, values: &str, wait: &[&str]) -> Result<()> {
    let mut helm = cluster.helm();
    helm.args(["upgrade", RELEASE]).arg(chart_folder()).args(["--namespace", SYSTEM]);
    helm.args(["--reuse-values", "--set", values]).args(wait);
    output(&mut helm).map(drop)
}

/// Deploys an application that itself meets the level `restricted`, and uses its state store.
async fn serves(trial: &Trial, id: &str) -> Result<()> {
    let app = App::new(id);
    let mut deployment = app.deployment();
    deployment["spec"]["template"]["spec"]["containers"][0]["securityContext"] = json!({
        "runAsNonRoot": true, "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] },
        "seccompProfile": { "type": "RuntimeDefault" },
    });
    trial.apply(deployment).await?;
    let sidecars = trial.ready(&app).await?;
    ensure!(!sidecars.is_empty(), "{} has no sidecar", app.id);
    sidecars[0].keeps_state("store").await
}

async fn both_profiles_work(trial: &Trial) -> Result<()> {
    let cluster = &trial.cluster;
    trial.apply(shared_secret("one")).await?;
    trial.apply_dapr("Component", "store", store_with_prefix_from_secret(trial)?).await?;
    enforce(cluster, SYSTEM, "=restricted")?;
    upgrade(cluster, "dapr_placement.fsGroup=null,dapr_scheduler.securityContext.fsGroup=null", &[])?;
    assign_ids(cluster, &json!(RANDOM_ID), &json!(0))?;
    control_plane_is_rolled_out(cluster)?;
    for pod in control_plane::pods(&trial.access).await? {
        let user = std::fs::metadata(pod.process.with_context(|| format!("{} has no process", pod.name))?)?.uid();
        ensure!(user == RANDOM_ID && pod.restarts == 0, "{} runs as {user}, after {} restarts", pod.name, pod.restarts);
    }
    serves(trial, "default").await.context("with default values")?;

    // Namespaces of other tests may still exist.
    let allowed = "global.allowDisruptiveUpgrade=true";
    let namespaces = format!("{{{NAMESPACE},{TRIAL}}}");
    upgrade(cluster, &format!("global.hardened=true,dapr_operator.secretNamespaces={namespaces},{allowed}"), &WAIT)?;
    enforce(cluster, TRIAL, "=restricted")?;
    serves(trial, "restricted").await.context("with hardened values")?;

    upgrade(cluster, &format!("global.rbac.namespaces={namespaces}"), &WAIT)?;
    // The chart changes only the roles of sentry, and running watches keep their rights.
    restart(cluster, SENTRY)?;
    serves(trial, "namespaced").await.context("with rights in chosen namespaces")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "replaces every pod of the control plane several times: run `make test-compat`"]
async fn both_profiles_work_where_the_level_restricted_is_enforced() -> Result<()> {
    with_namespace(TRIAL, async |trial| {
        let outcome = both_profiles_work(trial).await;
        if let Err(failure) = &outcome {
            print_failure(&trial.cluster, failure);
        }
        enforce(&trial.cluster, SYSTEM, "-")?;
        assign_ids(&trial.cluster, &Value::Null, &Value::Null)?;
        restore_values().await?;
        outcome
    })
    .await
}
