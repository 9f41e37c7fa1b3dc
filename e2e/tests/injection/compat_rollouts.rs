//! Every annotated pod gets its sidecar, even if the API server reuses idle connections to the injector, or if the only
//! pod of the injector is replaced again and again. The file has one test, because a rollout closes idle connections,
//! and because both parts evaluate the webhook metrics of the API server.
//!
//! - More than 1,000 pods are created, each by a call on a connection that was idle for 10.0 s.
//! - The injector is rolled out 10 times, while as many pods are created as the machine allows, at most 200 per second.
//!   A machine with two cores reaches about 80 per second. The test prints the rate.
//!
//! The pods are created in dry runs: the API server calls the webhook and stores nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cluster::access::Access;
use cluster::manifests::apply;
use cluster::{Cluster, control_plane};
use e2e::compat::webhooks::Calls;
use e2e::compat::{INJECTOR, replicas, restart, scale};
use futures::StreamExt as _;
use futures::future::try_join_all;
use programs::progress::say;
use quickstart::applications::{create_probe_pod, create_with_sidecar, probe_pod};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, interval, interval_at};
use tokio_stream::wrappers::IntervalStream;

e2e::tests! {
    WHOLE_CONTROL_PLANE.timed().about(&[Injector]) => [
        every_pod_gets_its_sidecar_after_a_pause_and_while_the_injector_is_rolled_out,
    ],
}

/// Connections that are idle between two calls. The API server caches the clients of 200 webhooks.
const CONNECTIONS: u32 = 150;
/// Time from call to call. Servers often close idle connections after a round number of seconds, and a client may reuse
/// a connection at that moment.
const IDLE: Duration = Duration::from_secs(10);
const PAUSES: u32 = 7;
const WEBHOOKS: &str = "mutatingwebhookconfigurations";
/// Name of the configuration with the copies of the injector's webhook, and end of their own names. The API server
/// calls configurations in the order of their names, so the copies come before the original.
const COPIES: &str = "connection.sidecar-injector.dapr.io";
const ROLLOUTS: u32 = 10;
/// Pods per second during the rollouts, if the machine is fast enough.
const RATE: u32 = 200;
/// Fewer pods during the rollouts would show nothing.
const FEWEST: usize = 1000;
/// Concurrent creations during the rollouts. On a machine that is too slow for the rate, more would only wait in a
/// queue: 200 of them for 2.5 s, which is almost the time limit of a webhook.
const MAX_AT_ONCE: usize = 20;

/// Label of the pods for which the API server calls the injector on this connection.
fn label(connection: u32) -> Value {
    json!({ "connection": connection.to_string() })
}

/// Copies the injector's webhook for each connection.
///
/// Of the idle connections to a webhook, the API server takes the one that it used last. So a series of calls would
/// leave most of them unused. Webhooks share connections only if their `clientConfig` is the same.
async fn copy_webhook(access: &Access, cluster: &Cluster) -> Result<()> {
    let chart = cluster.kubectl(&["get", WEBHOOKS, "dapr-sidecar-injector", "-o", "json"])?;
    let chart: Value = serde_json::from_str(&chart)?;
    let original = &chart["webhooks"][0];
    let bundle = original["clientConfig"]["caBundle"].as_str().context("the webhook has no caBundle")?;
    let bundle = STANDARD.decode(bundle)?;
    let copies = (0..CONNECTIONS).map(|connection| {
        let mut copy = original.clone();
        copy["name"] = format!("{connection}.{COPIES}").into();
        // Text after the certificates is ignored.
        let unique = [&bundle[..], format!("\n{connection}").as_bytes()].concat();
        copy["clientConfig"]["caBundle"] = STANDARD.encode(unique).into();
        copy["objectSelector"] = json!({ "matchLabels": label(connection) });
        // The API server then says why a call failed.
        copy["failurePolicy"] = "Fail".into();
        // Otherwise a second call for the same pod follows at once.
        copy["reinvocationPolicy"] = "Never".into();
        copy
    });
    let copies = json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "MutatingWebhookConfiguration",
        "metadata": { "name": COPIES, "labels": { cluster::reset::OF_A_TEST: "" } },
        "webhooks": copies.collect::<Vec<_>>(),
    });
    apply(access, copies).await
}

/// Creates a pod, which opens the connection, and one after each pause.
async fn create_after_pauses(access: &Access, connection: u32) -> Result<()> {
    let mut pod = probe_pod("idle");
    pod["metadata"]["labels"] = label(connection);
    // The connections take turns, so that no call waits for others.
    let mut due = interval_at(Instant::now() + IDLE * connection / CONNECTIONS, IDLE);
    for pauses in 0..=PAUSES {
        due.tick().await;
        create_with_sidecar(access, &pod).await.with_context(|| format!("after {pauses} pauses of {IDLE:?}"))?;
    }
    Ok(())
}

async fn use_idle_connections(access: &Access) -> Result<()> {
    try_join_all((0..CONNECTIONS).map(|connection| create_after_pauses(access, connection))).await?;
    let metrics = control_plane::scrape(access, "dapr-sidecar-injector").await?;
    let open = metrics.sum("dapr_injector_webhook_connections").unwrap_or_default();
    say(format!("created {} pods after pauses of {IDLE:?}; {open} connections are open", CONNECTIONS * PAUSES));
    ensure!(open >= f64::from(CONNECTIONS), "only {open} connections are open: some were closed while they were idle");
    Ok(())
}

async fn create_on_idle_connections(access: &Access, cluster: &Cluster) -> Result<()> {
    copy_webhook(access, cluster).await?;
    use_idle_connections(access).await?;
    cluster.kubectl(&["delete", WEBHOOKS, COPIES]).map(drop)
}

async fn create(access: Access) -> Result<()> {
    create_probe_pod(&access, "rolled-out").await
}

fn all_have_sidecars(created: Vec<Result<()>>) -> Result<()> {
    let all = created.len();
    let failed: Vec<_> = created.into_iter().filter_map(Result::err).collect();
    let summary = format!("{} of {all} pods failed; the first", failed.len());
    failed.into_iter().next().map_or(Ok(()), |first| Err(first.context(summary)))
}

async fn create_during_rollouts(access: &Access, cluster: &Cluster) -> Result<()> {
    // With one pod, each rollout closes all connections.
    scale(cluster, INJECTOR, 1)?;
    let (began, cluster) = (Instant::now(), cluster.clone());
    let rollouts = spawn_blocking(move || (0..ROLLOUTS).try_for_each(|_| restart(&cluster, INJECTOR)));
    let mut rolled_out = None;
    let due = IntervalStream::new(interval(Duration::from_secs(1) / RATE));
    let creates = due.take_until(async { rolled_out = Some(rollouts.await) }).map(|_| create(access.clone()));
    let created: Vec<_> = creates.buffer_unordered(MAX_AT_ONCE).collect().await;
    let (pods, took) = (created.len(), began.elapsed());
    let rate = pods as u64 / took.as_secs().max(1);
    say(format!("created {pods} pods during {ROLLOUTS} rollouts, in {took:?}: {rate} per second"));
    rolled_out.context("the rollouts did not end")???;
    ensure!(pods >= FEWEST, "only {pods} pods were created");
    all_have_sidecars(created)
}

async fn no_call_fails(access: &Access, cluster: &Cluster) -> Result<()> {
    let before = Calls::until_now(access).await?;
    let created = create_on_idle_connections(access, cluster).await.and(create_during_rollouts(access, cluster).await);
    let after = Calls::until_now(access).await?;
    say(format!("calls of the webhook: {before:?} before, {after:?} after"));
    created?;
    ensure!(after.failed <= before.failed, "calls of the webhook failed: {before:?} before, {after:?} after");
    let expected = f64::from(CONNECTIONS * PAUSES);
    let calls = after.all - before.all;
    ensure!(calls >= expected, "the API server counted {calls} calls, expected at least {expected}");
    Ok(())
}

async fn every_pod_gets_its_sidecar_after_a_pause_and_while_the_injector_is_rolled_out() -> Result<()> {
    let (access, cluster) = (Access::running().await?, Cluster::current()?);
    let replicas = replicas(&cluster, INJECTOR)?;
    no_call_fails(&access, &cluster).await?;
    scale(&cluster, INJECTOR, replicas)
}
