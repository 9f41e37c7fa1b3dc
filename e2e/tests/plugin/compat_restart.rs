//! `kubectl dapr restart` with the real injector and real controllers, for a user whose own pods get no sidecar. The
//! defaults of the namespace change what the injector gives. `compat_external_issuer` restarts applications under load.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::nodes::CONTROL_PLANE;
use cluster::wait_for;
use e2e::trial::objects::component;
use e2e::trial::{App, Trial, with_namespace};
use programs::progress::say;
use serde_json::{Value, json};

use crate::plugin::compat_check::{dapr, item, json};

e2e::tests! {
    OWN_NAMESPACE.about(&[Injector, Plugin]) => [restart_stops_at_a_failure_resumes_and_leaves_unsafe_workloads_alone],
}

const TIMEOUT: Duration = Duration::from_mins(1);

/// The workload of an app as another kind, with further fields of its `spec`.
pub fn workload(app: &App, kind: &str, fields: &Value) -> Value {
    let mut workload = app.deployment();
    workload["kind"] = kind.into();
    if let Some(spec) = workload["spec"].as_object_mut() {
        spec.retain(|field, _| field != "replicas" || kind != "DaemonSet");
        spec.extend(fields.as_object().cloned().unwrap_or_default());
    }
    workload
}

/// Runs the command with `--yes`, which must end with this code, and returns all that it printed.
pub async fn restart(trial: &Trial, flags: &[&str], code: i32) -> Result<String> {
    let ended = dapr(trial, &[&["restart", "--yes", "--wait=2m"][..], flags].concat()).await?;
    let printed = String::from_utf8([ended.stdout, ended.stderr].concat())?;
    say(&printed);
    ensure!(ended.status.code() == Some(code), "restart {flags:?}: {}: {printed}", ended.status);
    Ok(printed)
}

fn kubectl(trial: &Trial, line: &str) -> Result<String> {
    trial.cluster.kubectl(&["--namespace", trial.namespace].into_iter().chain(line.split(' ')).collect::<Vec<_>>())
}

/// Waits until the plan has these workloads, each with its action and a part of what is outdated.
async fn plans(trial: &Trial, expected: &[[&str; 3]]) -> Result<()> {
    wait_for(&format!("the plan is {expected:?}"), TIMEOUT, async || {
        let plan = json(trial, &["restart", "--dry-run", "--namespace", trial.namespace]).await?["workloads"].take();
        ensure!(plan.as_array().map(Vec::len) == Some(expected.len()), "{plan:#}");
        for [name, action, outdated] in expected {
            let entry = item(&plan, "name", name)?;
            ensure!(entry["action"] == *action && entry["outdated"].to_string().contains(outdated), "{entry:#}");
        }
        Ok(Some(()))
    })
    .await
}

/// `agent` does not reload resources. The pod of `ledger` never gets its volume, and needs none to be skipped.
async fn deploy(trial: &Trial) -> Result<()> {
    let features = json!([{ "name": "HotReload", "enabled": false }]);
    trial.apply_dapr("Configuration", "fixed", json!({ "spec": { "features": features } })).await?;
    let (web, shards) = (App::new("web").replicas(2), App::new("shards").replicas(2));
    let agent = App::new("agent").configured("fixed").on_node(CONTROL_PLANE);
    let requests = json!({ "requests": { "storage": "1Mi" } });
    let claim = json!({ "storageClassName": "none", "accessModes": ["ReadWriteOnce"], "resources": requests });
    let claims = json!({ "volumeClaimTemplates": [{ "metadata": { "name": "data" }, "spec": claim }] });
    let mut ledger = workload(&App::new("ledger"), "StatefulSet", &claims);
    ledger["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{ "name": "data", "mountPath": "/data" }]);
    let mut template = App::new("report").deployment()["spec"]["template"].take();
    template["spec"]["restartPolicy"] = "Never".into();
    let spec = json!({ "template": template });
    for object in [
        web.deployment(),
        workload(&shards, "StatefulSet", &json!({ "podManagementPolicy": "Parallel" })),
        workload(
            &agent,
            "DaemonSet",
            &json!({ "updateStrategy": { "rollingUpdate": { "maxSurge": 1, "maxUnavailable": 0 } } }),
        ),
        ledger,
        json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": { "name": "report" }, "spec": spec }),
    ] {
        trial.apply(object).await?;
    }
    for app in [agent, App::new("report"), web, shards] {
        trial.ready(&app).await?;
    }
    Ok(())
}

async fn bring_up_to_date(trial: &Trial) -> Result<()> {
    let here = ["--namespace", trial.namespace];
    let defaults = |changes: &str| kubectl(trial, &format!("annotate namespace {} {changes}", trial.namespace));
    let generations =
        || kubectl(trial, "get daemonsets,deployments,statefulsets -o jsonpath={.items[*].metadata.generation}");
    deploy(trial).await?;
    plans(trial, &[]).await?;

    defaults("dapr.io/config=missing")?;
    let all = |flag| {
        [["web", "restart"], ["shards", "restart"], ["ledger", "skip"], ["report", "skip"]]
            .map(|[name, action]| [name, action, flag])
    };
    plans(trial, &all("arguments: --config")).await?;
    let printed = restart(trial, &here, 1).await?;
    ensure!(printed.contains("failed: ") && printed.contains("onfiguration"), "the cause is not named");
    ensure!(printed.contains("Stopped before 1 more workload"), "it did not stop");
    ensure!(generations()? == "1 2 1 1", "others than web were restarted: {}", generations()?);
    ensure!(kubectl(trial, "get deployment web -o jsonpath={.status.availableReplicas}")? == "2", "web has lost a pod");

    defaults("dapr.io/config- dapr.io/log-level=debug")?;
    let mut store = component("state.in-memory", json!([]));
    store["scopes"] = json!(["agent"]);
    trial.apply_dapr("Component", "late", store).await?;
    let agent = ["agent", "restart", "not reloaded: Component late"];
    let all = all("--log-level");
    plans(trial, &[&all[..], &[agent]].concat()).await?;
    restart(trial, &[&here[..], &["--limit=1"]].concat(), 0).await?;
    plans(trial, &all).await?;
    restart(trial, &here, 0).await?;
    plans(trial, &all[2..]).await?;
    ensure!(generations()? == "2 3 1 2", "a workload was restarted twice, or ledger was: {}", generations()?);
    let managers = kubectl(trial, "get deployment web --show-managed-fields -o jsonpath={..manager}")?;
    ensure!(managers.contains("flux-client-side-apply"), "Flux would undo the restart of {managers}");
    Ok(())
}

async fn restart_stops_at_a_failure_resumes_and_leaves_unsafe_workloads_alone() -> Result<()> {
    with_namespace("restart", bring_up_to_date).await
}
