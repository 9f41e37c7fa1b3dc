//! `kubectl dapr` names the cause and the fix for broken apps, most of which are rebuilt from public reports. After the
//! fix, they are green.
//!
//! Each file of `broken_apps` has a few apps. A line that ends in `# wrong` is only in the broken form, and one that ends
//! in `# right` only in the mended one. Comments say what to do and what to expect:
//!
//! | comment | meaning |
//! |---|---|
//! | `# post: APP PATH BODY` | a request to the app's sidecar, which is repeated until the fault shows |
//! | `# fault: APP REASON TEXT` | its first cause, with a part of the message or the fix |
//! | `# note: APP REASON TEXT` | the same for an app that is not broken |
//! | `# idle: APP` | it is meant to have no pods |

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::wait_for_slowly;
use e2e::trial::{Trial, with_namespace};
use programs::progress::say;
use programs::upstream::V1_18;
use quickstart::applications;
use serde_json::Value;

use crate::plugin::compat_check::{dapr, item, json};

e2e::tests! {
    OWN_NAMESPACE.with(&[Daprd]).about(&[Operator, Injector, Plugin]) => [
        pods_that_never_become_ready_or_never_end_are_named,
    ],
    OWN_NAMESPACE.about(&[Operator, Injector, Plugin]) => [
        sidecars_that_exit_or_are_missing_are_named,
        pods_that_the_security_level_refuses_are_named,
        pods_without_their_service_account_are_named,
    ],
    OWN_NAMESPACE.about(&[Operator, Plugin]) => [
        components_that_do_not_start_are_named,
        secrets_that_kubernetes_refuses_are_named,
        apps_that_cannot_be_called_are_named,
        messages_and_jobs_that_do_not_arrive_are_named,
        actors_that_cannot_run_are_named,
    ],
}

/// A CronJob starts within a minute, and its pod has another one before it counts as broken.
const TIMEOUT: Duration = Duration::from_mins(4);

/// The first two words and the rest of each such comment.
fn comments<'a>(file: &'a str, kind: &str) -> Vec<[&'a str; 3]> {
    let rests = file.lines().filter_map(|line| line.strip_prefix("# ")?.strip_prefix(kind)?.strip_prefix(": "));
    let split = |rest: &'a str| {
        let mut parts = rest.splitn(3, ' ');
        [(); 3].map(|()| parts.next().unwrap_or_default())
    };
    rests.map(split).collect()
}

fn apply(trial: &Trial, file: &str, without: &str) -> Result<()> {
    let manifests = tempfile::NamedTempFile::new()?;
    std::fs::write(&manifests, file.lines().filter(|line| !line.ends_with(without)).collect::<Vec<_>>().join("\n"))?;
    let path = manifests.path().display().to_string();
    trial.cluster.kubectl(&["apply", "--namespace", trial.namespace, "--filename", &path]).map(drop)
}

async fn apps(trial: &Trial, namespace: &str) -> Result<Value> {
    Ok(json(trial, &["apps", "--namespace", namespace]).await?["apps"].take())
}

async fn request(trial: &Trial, file: &str, method: &str) -> Result<()> {
    for [app, path, body] in comments(file, "post") {
        let pods = trial.access.pods(trial.namespace, app).await?;
        let sidecar = trial.sidecar_of(pods.first().context("no pod")?);
        sidecar.ask(method, path, Some(&serde_json::from_str(body)?)).await?;
    }
    Ok(())
}

/// `apps`, `describe app` and `check` agree.
async fn is_named(trial: &Trial, [app, reason, text]: [&str; 3], is_fault: bool) -> Result<()> {
    let names_it = |verdict: &Value| {
        let cause = &verdict["causes"][0];
        ensure!(cause["reason"] == reason && cause["isFault"] == is_fault, "{verdict:#}");
        ensure!(cause.to_string().contains(text) && cause["fix"] != "", "{verdict:#}");
        Ok(())
    };
    names_it(item(&apps(trial, trial.namespace).await?, "appId", app)?)?;
    let described = json(trial, &["describe", "app", app, "--namespace", trial.namespace]).await?;
    names_it(&described["health"])?;
    let checks = json(trial, &["check", "--namespace", trial.namespace, "--timeout=20s"]).await?;
    let row = item(&checks["checks"], "id", &format!("app/{}/{app}", trial.namespace));
    ensure!(
        row.is_ok_and(|row| row["status"] == "warning" && row.to_string().contains(text)) == is_fault,
        "{checks:#}"
    );
    say(format!("{app}: {}", described["health"]["causes"][0]));
    Ok(())
}

async fn are_green(trial: &Trial, namespace: &str) -> Result<Option<()>> {
    let all = apps(trial, namespace).await?;
    let all = all.as_array().filter(|all| !all.is_empty()).context("no apps")?;
    let others: Vec<_> = all.iter().filter(|app| app["health"] != "healthy" && app["health"] != "idle").collect();
    ensure!(others.is_empty(), "{others:#?}");
    Ok(Some(()))
}

async fn break_and_mend(trial: &Trial, file: &str) -> Result<()> {
    apply(trial, file, "# right")?;
    for (kind, is_fault) in [("fault", true), ("note", false)] {
        for expected in comments(file, kind) {
            let look = async || {
                request(trial, file, "POST").await?;
                is_named(trial, expected, is_fault).await.map(Some)
            };
            wait_for_slowly(&format!("{expected:?} is named"), TIMEOUT, look).await?;
        }
    }
    for [app, ..] in comments(file, "idle") {
        ensure!(item(&apps(trial, trial.namespace).await?, "appId", app)?["health"] == "idle");
    }
    let strict = dapr(trial, &["check", "--strict", "--namespace", trial.namespace]).await?;
    ensure!(strict.status.code() == Some(1), "{strict:?}");
    // Jobs outlive their apps.
    request(trial, file, "DELETE").await?;
    // The pods of a Job cannot be changed.
    trial.cluster.kubectl(&["delete", "cronjobs,jobs", "--all", "--namespace", trial.namespace])?;
    apply(trial, file, "# wrong")?;
    wait_for_slowly("the mended apps are green", TIMEOUT, async || are_green(trial, trial.namespace).await).await?;
    wait_for_slowly("the samples are green", TIMEOUT, async || are_green(trial, applications::NAMESPACE).await).await
}

async fn are_named(namespace: &'static str, file: &str) -> Result<()> {
    with_namespace(namespace, async |trial| break_and_mend(trial, file).await).await
}

async fn pods_that_never_become_ready_or_never_end_are_named() -> Result<()> {
    let pods = include_str!("broken_apps/pods.yaml").replace("SIDECAR_IMAGE", &V1_18.sidecar_image_name());
    are_named("broken-pods", &pods).await
}

async fn components_that_do_not_start_are_named() -> Result<()> {
    are_named("broken-components", include_str!("broken_apps/components.yaml")).await
}

async fn secrets_that_kubernetes_refuses_are_named() -> Result<()> {
    are_named("broken-secrets", include_str!("broken_apps/secrets.yaml")).await
}

async fn apps_that_cannot_be_called_are_named() -> Result<()> {
    are_named("broken-calls", include_str!("broken_apps/calls.yaml")).await
}

async fn sidecars_that_exit_or_are_missing_are_named() -> Result<()> {
    are_named("broken-sidecars", include_str!("broken_apps/sidecars.yaml")).await
}

async fn messages_and_jobs_that_do_not_arrive_are_named() -> Result<()> {
    are_named("broken-messages", include_str!("broken_apps/messages.yaml")).await
}

async fn actors_that_cannot_run_are_named() -> Result<()> {
    are_named("broken-actors", include_str!("broken_apps/actors.yaml")).await
}

async fn pods_that_the_security_level_refuses_are_named() -> Result<()> {
    are_named("broken-restricted", include_str!("broken_apps/restricted.yaml")).await
}

async fn pods_without_their_service_account_are_named() -> Result<()> {
    are_named("broken-account", include_str!("broken_apps/account.yaml")).await
}
