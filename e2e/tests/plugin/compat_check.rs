//! `kubectl dapr` on a cluster: `check` names each fault and passes again afterwards, and the other commands tell what
//! the sidecars do.

use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cluster::control_plane::helm::NAMESPACE;
use cluster::{Cluster, wait_for};
use e2e::compat::{self, SENTRY, bundle};
use e2e::trial::objects::component;
use e2e::trial::{App, Sidecar, Trial, with_namespace};
use programs::progress::say;
use quickstart::applications::{self, port_of};
use rand::distr::{Alphanumeric, SampleString as _};
use serde_json::{Value, json};
use tokio::time::timeout;

e2e::tests! {
    WHOLE_CONTROL_PLANE.spoiling().about(&[Operator, Sentry, Placement, Scheduler, Plugin]) => [
        check_names_each_fault_and_passes_again_afterwards,
    ],
    WHOLE_CONTROL_PLANE.values(small_store).about(&[Placement, Scheduler, Plugin]) => [
        with_other_values_a_full_store_suspended_backups_and_placements_table_are_seen,
    ],
    WHOLE_CONTROL_PLANE.about(&[Operator, Sentry, Placement, Scheduler, Plugin]) => [
        commands_show_what_sidecars_have_loaded_own_and_miss,
    ],
}

const TIMEOUT: Duration = Duration::from_mins(2);
/// A certificate that expired on 2 January 2020.
const EXPIRED: &str = "-----BEGIN CERTIFICATE-----
MIHKMH4CAQEwBQYDK2VwMBIxEDAOBgNVBAMMB2V4cGlyZWQwHhcNMjAwMTAxMDAw
MDAwWhcNMjAwMTAyMDAwMDAwWjASMRAwDgYDVQQDDAdleHBpcmVkMCowBQYDK2Vw
AyEAz55IhNohZOtkN5xxxgtjv8jAr9SzQnuIRaQ2IJnEAv8wBQYDK2VwA0EAKPTZ
vhf7sABJ4DjbzTA0jLweGyrzJ9IUE+Fp9GLBvyTMugiGThW4ENyhXHae7tsJbkKZ
L1n0jqMrgCyupucbCQ==
-----END CERTIFICATE-----
";

/// Runs the plugin as `kubectl` finds it.
pub async fn dapr(trial: &Trial, arguments: &[&str]) -> Result<Output> {
    let folder = programs::ours::programs()?;
    let mut kubectl = Command::new(trial.cluster.kubectl_command(["version"]).get_program());
    kubectl.arg("dapr").args(arguments).arg("--kubeconfig").arg(trial.cluster.kubeconfig()).env("PATH", folder);
    Ok(tokio::process::Command::from(kubectl).output().await?)
}

/// The messages of a command that must end with this code.
pub async fn messages(trial: &Trial, arguments: &[&str], code: i32) -> Result<String> {
    let ended = dapr(trial, arguments).await?;
    let messages = String::from_utf8(ended.stderr)?;
    ensure!(ended.status.code() == Some(code), "{arguments:?}: {}: {messages}", ended.status);
    Ok(messages)
}

pub async fn json(trial: &Trial, arguments: &[&str]) -> Result<Value> {
    let ended = dapr(trial, &[arguments, &["--output=json"]].concat()).await?;
    serde_json::from_slice(&ended.stdout).with_context(|| String::from_utf8_lossy(&ended.stderr).into_owned())
}

pub fn item<'a>(list: &'a Value, field: &str, value: &str) -> Result<&'a Value> {
    let found = list.as_array().into_iter().flatten().find(|item| item[field] == value);
    found.with_context(|| format!("no {field} {value} in {list:#}"))
}

/// Waits for a row of `check`. Its exit code must tell whether any row has failed.
async fn shows(trial: &Trial, id: &str, status: &str, part: &str) -> Result<()> {
    wait_for(&format!("check says: {id} {status} {part}"), TIMEOUT, async || {
        let ended = dapr(trial, &["check", "--output=json"]).await?;
        let checks = serde_json::from_slice::<Value>(&ended.stdout)?["checks"].take();
        let row = item(&checks, "id", id)?;
        ensure!(row["status"] == status && row["message"].to_string().contains(part), "{row}");
        assert_eq!(ended.status.code(), Some(item(&checks, "status", "failed").is_ok().into()), "{checks:#}");
        say(format!("{id}: {status}: {}", row["message"]));
        Ok(Some(()))
    })
    .await
}

async fn passes(trial: &Trial, id: &str) -> Result<()> {
    wait_for(&format!("check passes, with {id}"), TIMEOUT, async || {
        let checks = json(trial, &["check"]).await?["checks"].take();
        let is_bad = |row: &&Value| row["status"] == "failed" || (row["id"] == id && row["status"] != "ok");
        let bad: Vec<_> = checks.as_array().context("no checks")?.iter().filter(is_bad).collect();
        ensure!(bad.is_empty(), "{bad:?}");
        item(&checks, "id", id).map(|_| Some(()))
    })
    .await
}

/// `row`: its id, status and a part of its message.
async fn fault(
    trial: &Trial,
    row: [&str; 3],
    cause: impl AsyncFnOnce() -> Result<()>,
    mend: impl AsyncFnOnce() -> Result<()>,
) -> Result<()> {
    let [id, status, part] = row;
    passes(trial, id).await?;
    cause().await?;
    shows(trial, id, status, part).await?;
    mend().await?;
    passes(trial, id).await
}

fn kubectl(cluster: &Cluster, arguments: &[&str]) -> Result<()> {
    cluster.kubectl(&[&["--namespace", NAMESPACE], arguments].concat()).map(drop)
}

fn patch(cluster: &Cluster, object: &str, change: &Value) -> Result<()> {
    kubectl(cluster, &["patch", object, "--type=merge", "--patch", &change.to_string()])
}

/// A label in its selector that no pod has leaves a Service without endpoints.
fn select(cluster: &Cluster, service: &str, label: Option<&str>) -> Result<()> {
    patch(cluster, &format!("service/{service}"), &json!({ "spec": { "selector": { "blocked": label } } }))
}

/// The successors of the pods find no node.
async fn without_pods(trial: &Trial, row: [&str; 3], pods: &[&str]) -> Result<()> {
    let nodes = |verb| kubectl(&trial.cluster, &[verb, "--selector=kubernetes.io/os=linux"]);
    let cause = async || nodes("cordon").and_then(|()| kubectl(&trial.cluster, &[&["delete", "pods"], pods].concat()));
    fault(trial, row, cause, async || nodes("uncordon")).await
}

async fn webhooks_are_blocked(trial: &Trial) -> Result<()> {
    let cluster = &trial.cluster;
    let row = ["conversion-webhook", "failed", "the way to it is blocked"];
    // The API server keeps its connection to a pod that the Service no longer selects.
    let cause = async || select(cluster, "dapr-webhook", Some("yes")).and_then(|()| compat::restart_operator(cluster));
    fault(trial, row, cause, async || select(cluster, "dapr-webhook", None)).await?;

    let cause = async || {
        select(cluster, "dapr-sidecar-injector", Some("yes"))?;
        compat::restart(cluster, compat::INJECTOR)?;
        shows(trial, "injector-webhook", "failed", "the way to it is blocked").await?;
        // The guard would refuse the pod without this mark.
        trial.apply(App::new("bare").annotated("sidecar-injector.dapr.io/skipped", "").deployment()).await
    };
    let mend = async || {
        select(cluster, "dapr-sidecar-injector", None)?;
        cluster.kubectl(&["delete", "--namespace", trial.namespace, "--ignore-not-found", "deployment/bare"]).map(drop)
    };
    fault(trial, ["sidecars-injected", "failed", &format!("{}/bare-", trial.namespace)], cause, mend).await?;
    passes(trial, "injector-webhook").await
}

/// `restore` mends it, but only when it is told to replace the CA.
async fn the_issuer_expires(trial: &Trial) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let backup = folder.path().join("backup").display().to_string();
    messages(trial, &["backup", &backup, "--only=ca"], 0).await?;
    let expired = json!({ "data": { "issuer.crt": BASE64_STANDARD.encode(EXPIRED) } });
    let cause = async || patch(&trial.cluster, "secret/dapr-trust-bundle", &expired);
    let mend = async || {
        let refusal = messages(trial, &["restore", &backup], 2).await;
        messages(trial, &["restore", &backup, "--replace-ca"], 0).await?;
        ensure!(refusal?.contains("has another CA") && std::fs::read_dir(&backup)?.count() == 5);
        Ok(())
    };
    fault(trial, ["issuer", "failed", "on 2020-01-02"], cause, mend).await
}

async fn faults(trial: &Trial) -> Result<()> {
    let (cluster, access) = (&trial.cluster, &trial.access);
    let replicas = compat::replicas(cluster, SENTRY)?;
    let scale = async |replicas| compat::scale(cluster, SENTRY, replicas);
    fault(trial, ["sentry", "failed", "scaled to 0"], async || scale(0).await, async || scale(replicas).await).await?;
    the_issuer_expires(trial).await?;
    let rotation = async |word| bundle::command(access, word).await;
    let row = ["sidecar-roots", "warning", "only the old root"];
    fault(trial, row, async || rotation("start").await, async || rotation("cancel").await).await?;

    let (crd, path) = ("crd/httpendpoints.dapr.io", "/spec/versions/0/schema/openAPIV3Schema/properties/auth");
    let installed: Value = serde_json::from_str(&cluster.kubectl(&["get", crd, "--output=json"])?)?;
    let change = async |op: &str| {
        let patch = json!([{ "op": op, "path": path, "value": installed.pointer(path) }]).to_string();
        kubectl(cluster, &["patch", crd, "--type=json", "--patch", &patch])
    };
    let row = ["crds", "failed", "drops HTTPEndpoint.auth"];
    fault(trial, row, async || change("remove").await, async || change("add").await).await?;

    webhooks_are_blocked(trial).await?;
    without_pods(trial, ["placement-quorum", "warning", "dapr-placement-server-2"], &["dapr-placement-server-2"])
        .await?;
    let majority = ["dapr-scheduler-server-1", "dapr-scheduler-server-2"];
    without_pods(trial, ["scheduler-quorum", "failed", "no quorum, so jobs wait: 1 of 3"], &majority).await
}

async fn check_names_each_fault_and_passes_again_afterwards() -> Result<()> {
    with_namespace("check-faults", faults).await
}

/// Returns the status of the answer.
async fn job(sidecar: &Sidecar, method: &str, name: &str, job: Option<&Value>) -> Result<u16> {
    Ok(sidecar.ask(method, &format!("/v1.0-alpha1/jobs/{name}"), job).await?.status)
}

async fn store_faults(trial: &Trial) -> Result<()> {
    let sidecar = trial.deploy(&App::new("filler")).await?.remove(0);
    let large = json!({ "dueTime": "24h", "data": "x".repeat(100_000) });
    let fill = async || {
        for number in 0..100 {
            // The sidecar repeats a refused request for as long as its caller waits.
            let name = format!("large-{number}");
            let answer = timeout(Duration::from_secs(10), job(&sidecar, "POST", &name, Some(&large))).await;
            if answer.ok().transpose()?.is_none_or(|status| status >= 300) {
                return Ok(());
            }
        }
        anyhow::bail!("no job was refused")
    };
    let empty = async || {
        for number in 0..100 {
            job(&sidecar, "DELETE", &format!("large-{number}"), None).await?;
        }
        Ok(())
    };
    fault(trial, ["room-for-jobs", "failed", "the store is full"], fill, empty).await?;
    let suspend =
        async |it: bool| patch(&trial.cluster, "cronjob/dapr-scheduler-backup", &json!({ "spec": { "suspend": it } }));
    fault(trial, ["backup", "warning", "suspended"], async || suspend(true).await, async || suspend(false).await).await
}

fn small_store() -> Value {
    let backup = json!({ "schedule": "0 0 29 2 *", "existingClaim": "never-used" });
    let scheduler = json!({ "etcdSpaceQuota": "4Mi", "backup": backup });
    let values = json!({ "dapr_scheduler": scheduler, "dapr_placement": { "metadataEnabled": true } });
    json!({ "dapr": values })
}

async fn with_other_values_a_full_store_suspended_backups_and_placements_table_are_seen() -> Result<()> {
    with_namespace("check-store", async |trial| {
        Box::pin(store_faults(trial)).await?;
        owners_are_those_of_the_sidecars(trial, "placement").await
    })
    .await
}

/// `source`: who tells the hosts.
async fn owners_are_those_of_the_sidecars(trial: &Trial, source: &str) -> Result<()> {
    let namespace = format!("--namespace={}", applications::NAMESPACE);
    let actors = json(trial, &["actors", &namespace]).await?;
    ensure!(actors["source"] == source, "{actors:#}");
    ensure!(item(&actors["types"], "type", "OrderActor")?["hosts"][1].is_object(), "{actors:#}");
    let pod = trial.access.pod_names(applications::NAMESPACE, "order-processor").await?.remove(0);
    for id in (0..12).map(|number| format!("owned-{number}")) {
        let state = trial.access.ask_json(port_of(&pod), "POST", &format!("/actor/{id}/touch"), None).await?;
        let owner = json(trial, &["actors", &namespace, "--owner", &format!("OrderActor/{id}")]).await?;
        ensure!(owner["pod"].is_string() && owner["pod"] == state["host"], "{id}: {owner}, {state}");
    }
    Ok(())
}

/// The app has no port, so its sidecar accepts no job.
async fn late_jobs_are_shown_and_restored(trial: &Trial, sidecar: &Sidecar) -> Result<()> {
    let namespace = format!("--namespace={}", trial.namespace);
    // Larger than the buffers of a forwarded port, also when it is compressed.
    let data = format!("private{}", Alphanumeric.sample_string(&mut rand::rng(), 3_000_000));
    for (name, due) in [("overdue", "2020-01-01T00:00:00Z"), ("tomorrow", "24h")] {
        let status = job(sidecar, "POST", name, Some(&json!({ "dueTime": due, "data": data }))).await?;
        ensure!(status < 300, "{name}: {status}");
    }
    let jobs = json(trial, &["jobs", &namespace]).await?;
    let late = |name| item(&jobs["jobs"], "name", name).map(|job| job["late"] == true);
    ensure!(late("overdue")? && !late("tomorrow")? && !jobs.to_string().contains("private"), "{jobs:#}");
    let folder = tempfile::tempdir()?;
    let backup = folder.path().join("backup").display().to_string();
    let began = time::OffsetDateTime::now_utc().unix_timestamp();
    messages(trial, &["backup", &backup], 0).await?;
    let row = item(&json(trial, &["check"]).await?["checks"], "id", "backup")?["message"].to_string();
    let age = row.split_once("was made ").and_then(|(_, rest)| rest.split_once("s ago")?.0.parse::<i64>().ok());
    ensure!(age.is_some_and(|age| age <= time::OffsetDateTime::now_utc().unix_timestamp() - began), "{row}");
    job(sidecar, "DELETE", "tomorrow", None).await?;
    ensure!(job(sidecar, "GET", "tomorrow", None).await? >= 300);
    let restored = messages(trial, &["restore", &backup], 0).await?;
    ensure!(
        restored.contains("has this CA already") && job(sidecar, "GET", "tomorrow", None).await? == 200,
        "{restored}"
    );
    messages(trial, &["restore", &backup, "--only=ca", "--dapr-namespace", trial.namespace], 0).await?;
    let ca =
        |namespace| trial.cluster.kubectl(&["get", "-n", namespace, "secret/dapr-trust-bundle", "-o=jsonpath={.data}"]);
    ensure!(ca(trial.namespace)? == ca(NAMESPACE)?, "the CA is not restored where there is no Secret");
    std::fs::write(folder.path().join("backup/jobs.backup"), "cut")?;
    ensure!(messages(trial, &["restore", &backup], 2).await?.contains("nothing was restored"));
    Ok(())
}

async fn the_operator_tells_what_it_withholds(trial: &Trial, pods: &Value) -> Result<()> {
    let keys = json!([{ "name": "keyPrefix", "secretKeyRef": { "name": "absent", "key": "prefix" } }]);
    trial.apply_dapr("Component", "locked", component("state.in-memory", keys)).await?;
    wait_for("describe names the missing Secret", TIMEOUT, async || {
        let app = json(trial, &["describe", "app", "cart", "--namespace", trial.namespace]).await?;
        let locked = item(&app["doesNotGet"], "name", "locked")?;
        ensure!(locked["pods"] == *pods && locked["reason"].to_string().contains("does not exist"), "{app:#}");
        Ok(Some(()))
    })
    .await
}

async fn commands(trial: &Trial) -> Result<()> {
    let (mut other, mut broken) = (component("state.in-memory", json!([])), component("state.reddis", json!([])));
    trial.apply_dapr("Component", "shared", other.clone()).await?;
    (other["scopes"], broken["spec"]["ignoreErrors"]) = (json!(["billing"]), true.into());
    trial.apply_dapr("Component", "other", other).await?;
    trial.apply_dapr("Component", "broken", broken).await?;
    let sidecar = trial.deploy(&App::new("cart")).await?.remove(0);
    let app = json(trial, &["describe", "app", "cart", "--namespace", trial.namespace]).await?;
    let pod = json!([sidecar.pod]);
    ensure!(item(&app["gets"], "name", "shared")?["loadedBy"] == pod, "{app:#}");
    let broken = item(&app["gets"], "name", "broken")?;
    ensure!(broken["notLoadedBy"] == pod && broken["reason"].to_string().contains("reddis"), "{app:#}");
    ensure!(item(&app["doesNotGet"], "name", "other")?["reason"] == "its scopes are billing", "{app:#}");
    let identity = app["pods"][0]["certificate"]["name"].to_string();
    ensure!(identity.ends_with(&format!("/ns/{}/cart\"", trial.namespace)), "{app:#}");
    ensure!(item(&app["pods"][0]["delivery"]["sent"], "name", "shared")?["generation"] == 1, "{app:#}");
    the_operator_tells_what_it_withholds(trial, &pod).await?;
    late_jobs_are_shown_and_restored(trial, &sidecar).await?;
    owners_are_those_of_the_sidecars(trial, "sidecars").await
}

async fn commands_show_what_sidecars_have_loaded_own_and_miss() -> Result<()> {
    with_namespace("check-commands", commands).await
}
