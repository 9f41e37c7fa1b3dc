//! `kubectl dapr` names the cause and the fix for broken apps, most of which are rebuilt from public reports.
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
use cluster::wait_for;
use e2e::quickstart::applications;
use e2e::trial::{Trial, with_namespace};
use programs::progress::say;
use serde_json::Value;

use crate::compat_check::{dapr, item, json};

e2e::tests! {
    OWN_NAMESPACE => [each_broken_app_is_named_with_its_cause_and_is_green_after_the_fix],
}

/// `restricted.yaml` names it too.
const NAMESPACE: &str = "apps-broken";
/// A CronJob starts within a minute, and its pod has another one before it counts as broken.
const LIMIT: Duration = Duration::from_mins(4);
const FILES: [&str; 8] = [
    include_str!("broken_apps/components.yaml"),
    include_str!("broken_apps/sidecars.yaml"),
    include_str!("broken_apps/pods.yaml"),
    include_str!("broken_apps/calls.yaml"),
    include_str!("broken_apps/messages.yaml"),
    include_str!("broken_apps/actors.yaml"),
    include_str!("broken_apps/restricted.yaml"),
    include_str!("broken_apps/account.yaml"),
];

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
    trial.cluster.kubectl(&["apply", "--namespace", NAMESPACE, "--filename", &path]).map(drop)
}

fn delete(trial: &Trial, what: &[&str]) -> Result<()> {
    trial.cluster.kubectl(&[&["delete", "--namespace", NAMESPACE], what].concat()).map(drop)
}

async fn apps(trial: &Trial, namespace: &str) -> Result<Value> {
    Ok(json(trial, &["apps", "--namespace", namespace]).await?["apps"].take())
}

async fn request(trial: &Trial, file: &str, method: &str) -> Result<()> {
    for [app, path, body] in comments(file, "post") {
        let pods = trial.access.pods(NAMESPACE, app).await?;
        let sidecar = trial.sidecar_of(pods.first().context("no pod")?);
        sidecar.ask(method, path, Some(&serde_json::from_str(body)?)).await?;
    }
    Ok(())
}

/// `apps`, `describe app` and `check` agree.
async fn is_named(trial: &Trial, [app, reason, text]: [&str; 3], is_fault: bool) -> Result<()> {
    let all = apps(trial, NAMESPACE).await?;
    let described = json(trial, &["describe", "app", app, "--namespace", NAMESPACE]).await?;
    for verdict in [item(&all, "appId", app)?, &described["health"]] {
        let cause = &verdict["causes"][0];
        ensure!(cause["reason"] == reason && cause["isFault"] == is_fault, "{verdict:#}");
        ensure!(cause.to_string().contains(text) && cause["fix"] != "", "{verdict:#}");
    }
    let checks = json(trial, &["check", "--namespace", NAMESPACE, "--timeout=20s"]).await?;
    let row = item(&checks["checks"], "id", &format!("app/{NAMESPACE}/{app}"));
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
            wait_for(&format!("{expected:?} is named"), LIMIT, look).await?;
        }
    }
    for [app, ..] in comments(file, "idle") {
        ensure!(item(&apps(trial, NAMESPACE).await?, "appId", app)?["health"] == "idle");
    }
    let strict = dapr(trial, &["check", "--strict", "--namespace", NAMESPACE]).await?;
    ensure!(strict.status.code() == Some(1), "{strict:?}");
    // Jobs outlive their apps.
    request(trial, file, "DELETE").await?;
    // The pods of a Job cannot be changed.
    delete(trial, &["cronjobs,jobs", "--all"])?;
    apply(trial, file, "# wrong")?;
    wait_for("the mended apps are green", LIMIT, async || are_green(trial, NAMESPACE).await).await?;
    let kinds = "deployments,statefulsets,daemonsets,cronjobs,jobs,pods,services,components,subscriptions";
    delete(trial, &[kinds, "--all"])
}

async fn each_broken_app_is_named_with_its_cause_and_is_green_after_the_fix() -> Result<()> {
    with_namespace(NAMESPACE, async |trial| {
        for file in FILES {
            break_and_mend(trial, file).await?;
        }
        wait_for("the samples are green", LIMIT, async || are_green(trial, applications::NAMESPACE).await).await
    })
    .await
}
