//! `kubectl dapr` tells which requests of running apps fail, at one request a second, and is calm about those that work.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::wait_for_slowly;
use e2e::trial::{App, Trial, with_namespace};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use programs::progress::say;
use serde_json::Value;

use crate::plugin::compat_check::{item, json};

e2e::tests! {
    OWN_NAMESPACE.timed().about(&[Plugin]) => [failing_requests_are_shown_in_time_and_unusual_ones_give_no_warning],
}

/// For a failure to be shown, and for its warning to end.
const BOUND: Duration = Duration::from_secs(90);
/// So many readings in a row must agree.
const READINGS: usize = 3;

/// Each line has the app whose sidecar is asked, a method, a path, and perhaps a body. These need the backends.
const ALWAYS: &str = r#"
orders GET /v1.0/state/store/a
orders POST /v1.0-alpha1/lock/locks {"resourceId":"contended","lockOwner":"a","expiryInSeconds":600}
orders GET /v1.0/configuration/settings?key=a
orders POST /v1.0/publish/broker/parcels {"bad":false}
billing POST /v1.0/workflows/dapr/settle/start"#;
const WORKING: &str = r#"
claims POST /v1.0/publish/events/refunds {"bad":false}
orders GET /v1.0/invoke/claims/method/healthz
odd POST /v1.0/state/first [{"key":"a","value":1,"etag":"stale"}]
odd POST /v1.0/state/second/transaction {"operations":[{"operation":"upsert","request":{"key":"a","value":1,"etag":"stale"}}]}
odd GET /v1.0/invoke/packer/method/none
odd GET /v1.0-alpha1/jobs/none
odd POST /v1.0/publish/events/filtered {"bad":false}
lean GET /v1.0/invoke/claims/method/healthz
lean GET /v1.0/invoke/claims/method/none"#;
const FAILING: &str = r#"
claims POST /v1.0/publish/events/refunds {"bad":true}
orders POST /v1.0/invoke/claims/method/api/charge/unreachable-bank/1
orders GET /v1.0/secrets/kubernetes/forbidden
orders POST /v1.0/actors/Locker/1/method/open
claims POST /v1.0/publish/events/plain?metadata.rawPayload=true "text"
clerk POST /v1.0/workflows/dapr/unknown/start
orders POST /v1.0-alpha1/jobs/wake {"schedule":"never"}
orders POST /v1.0/bindings/mail {"operation":"create"}
orders POST /v1.0-alpha1/conversation/model/converse {"inputs":[{"content":"a"}]}
orders PUT /v1.0-alpha1/crypto/keys/encrypt
lean GET /v1.0/invoke/nobody/method/a"#;
/// The app, what fails, and whether that must be a warning.
const SHOWN: [(&str, &str, bool); 18] = [
    ("orders", "the Component store", true),
    ("billing", "the Component store", true),
    ("orders", "the Component locks", true),
    ("orders", "the Component settings", true),
    // Kafka's client lets a request hang for a minute, and daprd counts only those that have ended.
    ("orders", "the Component broker", false),
    ("packer", "the Component broker", true),
    ("claims", "the topic refunds", true),
    ("claims", "the topic plain", true),
    ("clerk", "the workflow unknown", true),
    ("orders", "the app claims", true),
    ("orders", "the Component kubernetes", false),
    ("orders", "the actor type Locker", true),
    ("orders", "the sidecar's API for jobs", true),
    ("orders", "the Component mail", true),
    ("orders", "the Component model", true),
    ("orders", "the Component keys", true),
    ("lean", "the sidecar's API for HTTP", false),
    ("porter", "the handler of the binding round", true),
];

fn kubectl(trial: &Trial, arguments: &[&str]) -> Result<()> {
    trial.cluster.kubectl(&[arguments, &["--namespace", trial.namespace]].concat()).map(drop)
}

fn scale_backends(trial: &Trial, replicas: &str) -> Result<()> {
    kubectl(trial, &["scale", "deployment", "cache", "kafka", "--replicas", replicas])?;
    kubectl(trial, &["rollout", "status", "deployment", "cache", "kafka", "--timeout=5m"])
}

fn app(id: &str) -> App {
    App::new(id).running("payment-service").annotated("dapr.io/app-port", "8080")
}

/// Sends each request once a second, without waiting for its answer, until `work` ends.
async fn under_load(trial: &Trial, requests: &str, work: impl Future<Output = Result<()>>) -> Result<()> {
    let mut all = Vec::new();
    for line in ALWAYS.lines().chain(requests.lines()).filter(|line| !line.is_empty()) {
        let words: Vec<_> = line.split(' ').collect();
        let body: Option<Value> = words.get(3).map(|body| serde_json::from_str(body)).transpose()?;
        all.push((trial.ready(&app(words[0])).await?.remove(0), words[1], words[2], body));
    }
    let (mut seconds, mut sent) = (tokio::time::interval(Duration::from_secs(1)), FuturesUnordered::new());
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            ended = &mut work => return ended,
            _ = seconds.tick() => sent.extend(all.iter().map(|(to, method, path, body)| to.ask(method, path, body.as_ref()))),
            Some(_) = sent.next() => {}
        }
    }
}

async fn are_healthy(trial: &Trial, interval: &str) -> Result<()> {
    let all = json(trial, &["apps", "--namespace", trial.namespace, "--interval", interval]).await?;
    for id in ["orders", "billing", "packer", "claims", "odd", "lean"] {
        let app = item(&all["apps"], "appId", id)?;
        ensure!(app["health"] == "healthy" && app["hasCountedRequests"] == true, "{app:#}");
    }
    Ok(())
}

async fn are_shown(trial: &Trial) -> Result<Option<()>> {
    let all = json(trial, &["apps", "--namespace", trial.namespace]).await?;
    for (id, what, is_fault) in SHOWN {
        let cause = item(&item(&all["apps"], "appId", id)?["causes"], "failing", what)?;
        ensure!(cause["isFault"] == true || !is_fault, "{cause:#}");
    }
    let refused = item(&all["failures"], "failing", "the Component kubernetes")?;
    ensure!(refused["fix"].to_string().contains("--serviceaccount failing-apps:default`"), "{refused:#}");
    say(format!("{:#}", all["failures"]));
    Ok(Some(()))
}

/// What has never succeeded stays a fault, so only the targets that had worked before are looked at.
async fn are_mended(trial: &Trial) -> Result<Option<()>> {
    let all = json(trial, &["apps", "--namespace", trial.namespace]).await?;
    for what in ["the Component store", "the Component locks", "the Component broker", "the topic refunds"] {
        let failure = item(&all["failures"], "failing", what);
        ensure!(!failure.is_ok_and(|failure| failure["isFault"] == true), "{all:#}");
    }
    Ok(Some(()))
}

async fn break_and_mend(trial: &Trial) -> Result<()> {
    kubectl(trial, &["apply", "--filename", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/plugin/failing_apps")])?;
    scale_backends(trial, "1")?;
    for app in ["orders", "billing", "packer", "claims", "porter", "clerk"]
        .map(app)
        .into_iter()
        .chain([app("lean").configured("lean")])
    {
        trial.apply(app.deployment()).await?;
    }
    let odd = trial.deploy(&app("odd")).await?.remove(0);
    odd.ask("POST", "/v1.0/publish/events/refunds", Some(&serde_json::json!({"bad": true}))).await?;
    let calm =
        async || wait_for_slowly("all are healthy", BOUND, async || are_healthy(trial, "3s").await.map(Some)).await;
    under_load(trial, WORKING, async {
        calm().await?;
        are_healthy(trial, "1m").await
    })
    .await?;

    scale_backends(trial, "0")?;
    under_load(trial, FAILING, async {
        wait_for_slowly("all failures are shown", BOUND, async || are_shown(trial).await).await?;
        for _ in 0..READINGS {
            are_shown(trial).await?;
        }
        let checks = json(trial, &["check", "--namespace", trial.namespace, "--timeout=20s"]).await?;
        let row = item(&checks["checks"], "id", "failing/failing-apps/Component-store")?;
        ensure!(row["status"] == "warning" && row.to_string().contains("affects billing, orders"), "{row:#}");
        Ok(())
    })
    .await?;

    scale_backends(trial, "1")?;
    under_load(trial, WORKING, async {
        wait_for_slowly("the Components work again", BOUND, async || are_mended(trial).await).await
    })
    .await
}

async fn failing_requests_are_shown_in_time_and_unusual_ones_give_no_warning() -> Result<()> {
    Box::pin(with_namespace("failing-apps", break_and_mend)).await
}
