//! A hardened installation with enforced NetworkPolicies moves to a root in the cluster's OpenBao, under load. It outlasts an
//! outage of OpenBao, and renews its issuer three times. `kubectl dapr restart` and the operator's evictions then replace
//! all pods that have only the old root.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, RELEASE, WAIT};
use cluster::nodes::CONTROL_PLANE;
use cluster::{Cluster, wait_for};
use e2e::compat::bundle::{self, Bundle};
use e2e::compat::pages::{EXTERNAL_ISSUER, steps};
use e2e::compat::{self, SENTRY, values_file};
use e2e::traffic::Traffic;
use e2e::traffic::bounds::Fault;
use e2e::traffic::calls::Caller;
use e2e::trial::objects::component;
use e2e::trial::{App, Trial, with_namespace};
use programs::cache::Cache;
use programs::command::output;
use programs::ours::chart_folder;
use programs::progress::say;
use quickstart::applications::NAMESPACE as SAMPLES;
use quickstart::workflows;
use serde_json::{Value, json};
use testkit::process::Process;

use crate::plugin::compat_check::{item, json};
use crate::plugin::compat_restart::{restart, workload};

e2e::tests! {
    NEW_INSTALLATION.chart_defaults().values(hardened).with(&[PolicyController]).timed()
        .about(&[Operator, Sentry, Plugin]).reading(&[EXTERNAL_ISSUER]) => [
        no_call_fails_on_a_certificate_while_all_applications_move_to_openbao,
    ],
}

/// The shortest that sentry allows. It renews the issuer after 100 s.
const LIFETIME: &str = "5m";
const TIMEOUT: Duration = Duration::from_mins(2);
/// The namespace of OpenBao.
const SECURITY: &str = "security";
/// The workloads that `restart` skips. The operator evicts both pods of the first. A disruption budget protects the two
/// of the second, and the third has only one.
const SKIPPED: [&str; 3] = ["unguarded", "guarded-set", "guarded-agent"];

fn hardened() -> Value {
    json!({
        "global": { "hardened": true, "mtls": { "workloadCertTTL": "60s", "allowedClockSkew": "10s" } },
        "dapr_operator": { "secretNamespaces": [SAMPLES] },
        "dapr_sentry": { "extraEnvVars": { "DAPRCP_SENTRY_ROOT_ROTATION_SETTLE": "10s" } },
    })
}

/// Adds values to those of the release.
fn upgrade(cluster: &Cluster, values: &Value) -> Result<()> {
    let (file, mut helm) = (values_file(values)?, cluster.helm());
    helm.args(["upgrade", RELEASE]).arg(chart_folder()).args(["--namespace", SYSTEM, "--reuse-values"]).args(WAIT);
    output(helm.arg("--values").arg(file.path())).map(drop)
}

/// Sentry has a Service of its own for OpenBao, which keeps its data in memory and also serves the samples.
fn connect_openbao(cluster: &Cluster, is_reachable: bool) -> Result<()> {
    let spec =
        json!({ "selector": { "app": if is_reachable { "openbao" } else { "none" } }, "ports": [{ "port": 8200 }] });
    let metadata = json!({ "name": "dapr-issuer", "namespace": SECURITY });
    cluster.admin().apply(&json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec }))
}

/// Sets up what the manual requires, types its commands, and returns the root.
async fn create_root(cluster: &Cluster) -> Result<String> {
    cluster.admin().apply(&json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": { "name": "openbao" },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "system:auth-delegator" },
        "subjects": [{ "kind": "ServiceAccount", "name": "default", "namespace": SECURITY }],
    }))?;
    let (folder, port) = (tempfile::tempdir()?, testkit::free_port());
    let forward =
        ["port-forward", "--namespace", SECURITY, "service/openbao", "--address=127.0.0.1", &format!("{port}:8200")];
    let _forward = Process::start(&mut cluster.kubectl_command(forward), folder.path());
    let (bao, token) = (programs::backend_images::bao(&Cache::of_user()?)?, cluster.credentials()?.openbao_token);
    let run = |script: &str| {
        let mut shell = Command::new("/bin/sh");
        shell
            .env_clear()
            .current_dir(folder.path())
            .env("HOME", folder.path())
            .envs(bao.parent().map(|bin| ("PATH", bin)));
        output(shell.env("BAO_ADDR", format!("http://127.0.0.1:{port}")).env("BAO_TOKEN", &token).args(["-ec", script]))
    };
    // An earlier run may have left both.
    let clear = async || run("bao secrets disable dapr-pki; bao auth disable kubernetes").map(Some);
    wait_for("OpenBao answers", TIMEOUT, clear).await?;
    run("bao auth enable kubernetes; bao write auth/kubernetes/config kubernetes_host=https://kubernetes.default.svc")?;
    run(&steps(EXTERNAL_ISSUER)?.first().context("the manual has no commands")?.commands.replace("2160h", LIFETIME))?;
    connect_openbao(cluster, true)?;
    Ok(std::fs::read_to_string(folder.path().join("root.pem"))?)
}

/// Starts a workflow with a signed history, and returns its ID.
async fn begin_signed_workflow(trial: &Trial) -> Result<String> {
    let features = json!([{ "name": "WorkflowHistorySigning", "enabled": true }]);
    trial.apply_dapr("Configuration", "signed", json!({ "spec": { "features": features } })).await?;
    let password = trial.cluster.credentials()?.valkey_password;
    let store = [("redisHost", "valkey.cache.svc:6379"), ("redisPassword", &password), ("actorStateStore", "true")];
    let mut store = component("state.redis", json!(store.map(|(name, value)| json!({ "name": name, "value": value }))));
    store["scopes"] = json!(["payment-service"]);
    trial.apply_dapr("Component", "store", store).await?;
    trial.deploy(&App::new("payment-service").running("payment-service").configured("signed")).await?;
    // The store may have those of an earlier run.
    let id = format!("moving-{}", rand::random::<u32>());
    workflows::begin(&trial.access, trial.namespace, &id).await.map(|()| id)
}

async fn deploy_skipped(trial: &Trial) -> Result<()> {
    let apps = SKIPPED.map(|id| App::new(id).on_node(CONTROL_PLANE).replicas(if id == SKIPPED[2] { 1 } else { 2 }));
    trial.apply(workload(&apps[0], "Deployment", &json!({ "strategy": { "type": "Recreate" } }))).await?;
    trial.apply(workload(&apps[1], "StatefulSet", &json!({ "updateStrategy": { "type": "OnDelete" } }))).await?;
    trial.apply(workload(&apps[2], "DaemonSet", &json!({ "updateStrategy": { "type": "OnDelete" } }))).await?;
    let selector = json!({ "matchExpressions": [{ "key": "app", "operator": "In", "values": [SKIPPED[1]] }] });
    let (metadata, spec) = (json!({ "name": "guard" }), json!({ "minAvailable": 2, "selector": selector }));
    trial
        .apply(json!({ "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata, "spec": spec }))
        .await?;
    for app in &apps {
        trial.ready(app).await?;
    }
    Ok(())
}

async fn stored(trial: &Trial, what: &str, is_wanted: impl Fn(&Bundle) -> bool) -> Result<Bundle> {
    let found =
        wait_for(what, TIMEOUT, async || Ok(Some(Bundle::read(&trial.access).await?).filter(&is_wanted))).await?;
    say(what);
    Ok(found)
}

async fn renewed(trial: &Trial, former: &Bundle) -> Result<Bundle> {
    stored(trial, "the issuer is renewed", |bundle| bundle.chain[0] != former.chain[0]).await
}

/// Waits until a row of `check` has this status, and these parts in its message or its fix.
async fn check_says(trial: &Trial, id: &str, status: &str, parts: &[&str]) -> Result<()> {
    wait_for(&format!("check says: {id} {status} {parts:?}"), TIMEOUT, async || {
        let checks = json(trial, &["check"]).await?["checks"].take();
        let row = item(&checks, "id", id)?;
        ensure!(row["status"] == status && parts.iter().all(|part| row.to_string().contains(part)), "{row}");
        say(row.to_string());
        Ok(Some(()))
    })
    .await
}

async fn move_to(trial: &Trial, root: &str) -> Result<Bundle> {
    let domains = [format!("{SYSTEM}.svc"), format!("{SYSTEM}.svc.cluster.local")];
    let openbao =
        json!({ "address": format!("http://dapr-issuer.{SECURITY}.svc:8200"), "permittedDNSDomains": domains });
    let issuer = json!({ "trustAnchors": root, "lifetime": LIFETIME, "openbao": openbao });
    upgrade(&trial.cluster, &json!({ "dapr_sentry": { "externalIssuer": issuer } }))?;
    let bundle = stored(trial, "the external issuer signs", |bundle| bundle.phase() == Some("sign")).await?;
    ensure!(bundle.anchors[0].trim() == root.trim(), "the first anchor is not OpenBao's root");
    Ok(bundle)
}

/// Returns the bundle of the renewal that follows.
async fn outage(trial: &Trial, before: &Bundle) -> Result<Bundle> {
    connect_openbao(&trial.cluster, false)?;
    compat::restart(&trial.cluster, SENTRY)?;
    bundle::command(&trial.access, "renew").await?;
    check_says(trial, "issuer", "warning", &["(unavailable)", "the issuer is valid until"]).await?;
    ensure!(Bundle::read(&trial.access).await?.chain == before.chain, "the issuer changed without OpenBao");
    connect_openbao(&trial.cluster, true)?;
    renewed(trial, before).await
}

/// Calls to a replaced pod may fail, because DNS still names it. The caller itself is restarted last.
async fn restart_all(trial: &Trial) -> Result<()> {
    check_says(trial, "sidecar-roots", "warning", &["that root stops working in", "kubectl dapr restart"]).await?;
    let caller = Caller::of(trial.access.clone()).await?;
    caller.works().await?;
    let printed = restart(trial, &["--all-namespaces", "--selector=app!=order-processor"], 0).await?;
    ensure!(
        SKIPPED.iter().all(|id| printed.split("Skipped:").nth(1).is_some_and(|rest| rest.contains(id))),
        "not all are named"
    );
    for (kind, tally) in caller.stop().await? {
        let mut errors = tally.failed().filter_map(|call| call.error.as_deref());
        let error = errors.find(|error| ["x509", "tls:", "certificate"].iter().any(|word| error.contains(word)));
        ensure!(tally.calls > 0 && error.is_none(), "of {} {kind} calls, one failed with {error:?}", tally.calls);
    }
    restart(trial, &["--all-namespaces"], 0).await.map(drop)
}

/// Waits for this number, because replaced pods may still be terminating.
async fn pods_with_old_root(trial: &Trial, new_root: &str, number: usize) -> Result<()> {
    wait_for(&format!("{number} pods have only the old root"), TIMEOUT, async || {
        let found = bundle::pods_without(&trial.access, new_root).await?;
        ensure!(found == number, "there are {found}");
        Ok(Some(()))
    })
    .await
}

/// The built-in CA ends in a year.
async fn evict_the_rest(trial: &Trial, new_root: &str) -> Result<()> {
    pods_with_old_root(trial, new_root, 5).await?;
    upgrade(&trial.cluster, &json!({ "dapr_operator": { "evictBeforeRootEnds": "9000h" } }))?;
    pods_with_old_root(trial, new_root, 4).await?;
    pods_with_old_root(trial, new_root, 3).await?;
    trial.ready(&App::new(SKIPPED[0]).replicas(2)).await?;
    for (kind, id, why) in [("StatefulSet", SKIPPED[1], "disruption budget"), ("DaemonSet", SKIPPED[2], "only pod")] {
        wait_for(&format!("an Event tells why {id} keeps its pods"), TIMEOUT, async || {
            Ok(trial.warnings(kind, id).await?.iter().any(|note| note.contains(why)).then_some(()))
        })
        .await?;
    }
    pods_with_old_root(trial, new_root, 3).await?;
    trial.cluster.kubectl(&["delete", "statefulsets,daemonsets", "--all", "--namespace", trial.namespace])?;
    pods_with_old_root(trial, new_root, 0).await
}

async fn move_all(trial: &Trial) -> Result<()> {
    let root = create_root(&trial.cluster).await?;
    let (workflow, ()) = tokio::try_join!(begin_signed_workflow(trial), deploy_skipped(trial))?;
    let mut traffic = Traffic::of_default_sidecar(trial).await?;
    let moved = traffic.through(Fault::Unnoticed, "sentry moves to OpenBao", move_to(trial, &root)).await?;
    let first = traffic.through(Fault::Unnoticed, "OpenBao is unreachable", outage(trial, &moved)).await?;
    let second = traffic.through(Fault::Unnoticed, "the renewal is due", renewed(trial, &first)).await?;
    ensure!(second.phase() == Some("sign"), "the move has ended while pods need the old root");
    traffic.end().await?;

    restart_all(trial).await?;
    let mut traffic = Traffic::of_default_sidecar(trial).await?;
    traffic.through(Fault::Unnoticed, "the operator evicts", evict_the_rest(trial, &moved.anchors[0])).await?;
    let ended = async {
        renewed(trial, &second).await?;
        stored(trial, "the move has ended", |bundle| bundle.phase().is_none()).await
    };
    let last = traffic.through(Fault::Unnoticed, "the chain no longer leads to the old root", ended).await?;
    ensure!(last.chain.len() == 1, "the chain has {} certificates", last.chain.len());
    workflows::end(&trial.access, trial.namespace, &workflow).await?;
    check_says(trial, "issuer", "ok", &["renews the issuer in"]).await?;
    traffic.end().await
}

async fn no_call_fails_on_a_certificate_while_all_applications_move_to_openbao() -> Result<()> {
    with_namespace("external-issuer", move_all).await
}
