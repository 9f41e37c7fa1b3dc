//! Effects of Dapr resources on unmodified sidecars. The test observes them with its own server, which acts as trace
//! collector, application or external service.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cluster::api_server::pki::Authority;
use cluster::wait_for;
use e2e::trial::objects::component;
use e2e::trial::{App, Peer, Received, Sidecar, Trial, with_namespace};
use futures::future::try_join_all;
use programs::upstream::{V1_17, V1_18};
use serde_json::{Value, json};

e2e::tests! {
    OWN_NAMESPACE.about(&[Operator]) => [
        every_field_of_a_v1alpha1_subscription_works,
        a_call_to_an_http_endpoint_needs_its_root,
        a_workflow_access_policy_limits_who_may_start_workflows,
    ],
    OWN_NAMESPACE.with(&[AllSidecars]).about(&[Operator]) => [exported_traces_have_plain_and_secret_headers],
}

/// daprd sends traces every five seconds, and needs some seconds to find actors.
const ARRIVES: Duration = Duration::from_mins(1);

async fn arrives(what: &str, check: impl AsyncFn() -> Result<()>) -> Result<()> {
    wait_for(what, ARRIVES, async || check().await.map(Some)).await
}

/// Fails unless the collector has traces of this application, all with both headers.
fn has_traces_of(collector: &Peer, app: &str) -> Result<()> {
    let names_app = |request: &Received| request.body.windows(app.len()).any(|part| part == app.as_bytes());
    let mut traces = collector.received("/v1/traces");
    traces.retain(names_app);
    ensure!(!traces.is_empty(), "there are no traces of {app}");
    for (name, value) in [("x-region", "eu"), ("authorization", "token-of-the-secret")] {
        let is_sent = traces.iter().all(|request| request.headers.get(name).is_some_and(|found| found == value));
        ensure!(is_sent, "{app} sent traces without {name}: {value}");
    }
    Ok(())
}

/// 1.16 does not support such headers.
async fn exported_traces_have_plain_and_secret_headers() -> Result<()> {
    with_namespace("sees-traces", async |trial| {
        let collector = Peer::start(trial, |_| json!({})).await?;
        trial.apply_secret("collector", json!({ "token": "token-of-the-secret" })).await?;
        let headers = json!([
            { "name": "x-region", "value": "eu" },
            { "name": "authorization", "secretKeyRef": { "name": "collector", "key": "token" } },
        ]);
        let address = format!("{}:{}", Peer::address(trial)?, collector.port());
        let otel = json!({ "endpointAddress": address, "protocol": "http", "isSecure": false, "headers": headers });
        let tracing = json!({ "spec": { "tracing": { "samplingRate": "1", "otel": otel } } });
        trial.apply_dapr("Configuration", "traced", tracing).await?;
        trial.apply_dapr("Component", "kept", component("state.in-memory", json!([]))).await?;
        let apps = [("traced-by-1-18", V1_18.sidecar_image_name()), ("traced-by-1-17", V1_17.sidecar_image_name())]
            .map(|(id, image)| App::new(id).configured("traced").annotated("dapr.io/sidecar-image", &image));
        let sidecars = try_join_all(apps.iter().map(|app| trial.deploy(app))).await?.concat();
        for sidecar in &sidecars {
            sidecar.keeps_state("kept").await?;
        }
        arrives("traces with their headers", async || {
            apps.iter().try_for_each(|app| has_traces_of(&collector, &app.id))
        })
        .await
    })
    .await
}

/// Applies a v1alpha1 Subscription.
async fn subscribe(trial: &Trial, topic: &str, app: &str, more: Value) -> Result<()> {
    let mut spec = json!({ "pubsubname": "bus", "topic": topic, "route": format!("/{topic}") });
    spec.as_object_mut().into_iter().for_each(|spec| spec.extend(more.as_object().cloned().unwrap_or_default()));
    trial
        .apply(json!({
            "apiVersion": "dapr.io/v1alpha1", "kind": "Subscription", "metadata": { "name": topic },
            "spec": spec, "scopes": [app],
        }))
        .await
}

/// An application that drops orders and accepts all other events.
fn drops_orders(request: &Received) -> Value {
    if request.path == "/dapr/subscribe" {
        return json!([]);
    }
    let entries = request.json()["entries"].as_array().cloned().unwrap_or_default();
    let statuses: Vec<_> =
        entries.iter().map(|entry| json!({ "entryId": entry["entryId"], "status": "SUCCESS" })).collect();
    json!({ "status": if request.path == "/orders" { "DROP" } else { "SUCCESS" }, "statuses": statuses })
}

/// Fails unless the application got an event on this path with `content` at `pointer`.
fn was_sent(app: &Peer, path: &str, pointer: &str, content: &Value) -> Result<()> {
    let events: Vec<Value> = app.received(path).iter().map(Received::json).collect();
    let is_sent = events.iter().any(|event| event.pointer(pointer) == Some(content));
    ensure!(is_sent, "{path} was sent {events:?}, none with {content} at {pointer}");
    Ok(())
}

async fn every_field_of_a_v1alpha1_subscription_works() -> Result<()> {
    with_namespace("sees-messages", async |trial| {
        let app = Peer::start(trial, drops_orders).await?;
        trial.apply_dapr("Component", "bus", component("pubsub.in-memory", json!([]))).await?;
        let raw = json!({ "rawPayload": "true" });
        subscribe(trial, "orders", "reader", json!({ "metadata": raw, "deadLetterTopic": "dropped" })).await?;
        subscribe(trial, "dropped", "reader", json!({ "metadata": raw })).await?;
        // The sidecar delivers each message at once, because a batch has only one message.
        let bulk = json!({ "enabled": true, "maxMessagesCount": 1, "maxAwaitDurationMs": 600_000 });
        subscribe(trial, "batches", "reader", json!({ "bulkSubscribe": bulk })).await?;
        subscribe(trial, "foreign", "another", json!({})).await?;
        let reader = App::new("reader").annotated("dapr.io/app-channel-address", &Peer::address(trial)?);
        let reader = trial.deploy(&reader.annotated("dapr.io/app-port", &app.port().to_string())).await?.remove(0);
        let message = json!({ "number": 7 });
        let encoded = json!(STANDARD.encode(message.to_string()));
        arrives("all messages are delivered", async || {
            // The bus discards messages without subscribers, so they are sent again.
            for path in ["orders?metadata.rawPayload=true", "batches"] {
                let answer = reader.ask("POST", &format!("/v1.0/publish/bus/{path}"), Some(&message)).await?;
                ensure!(answer.status == 204, "publishing to {path} answered {}: {}", answer.status, answer.body);
            }
            was_sent(&app, "/orders", "/data_base64", &encoded)?;
            was_sent(&app, "/dropped", "/data_base64", &encoded)?;
            was_sent(&app, "/batches", "/entries/0/event/data", &message)
        })
        .await?;
        reader.has("subscriptions", "orders").await?;
        reader.lacks("subscriptions", "foreign").await
    })
    .await
}

async fn a_call_to_an_http_endpoint_needs_its_root() -> Result<()> {
    with_namespace("sees-roots", async |trial| {
        let authority = Authority::generate()?;
        let service =
            Peer::start_with_tls(trial, &authority.server("service", &[&Peer::address(trial)?])?, |_| json!("hello"))
                .await?;
        trial.apply_secret("root", json!({ "ca.crt": authority.certificate() })).await?;
        let url = format!("https://{}:{}", Peer::address(trial)?, service.port());
        let root = json!({ "rootCA": { "secretKeyRef": { "name": "root", "key": "ca.crt" } } });
        trial.apply_dapr("HTTPEndpoint", "with-root", json!({ "spec": { "baseUrl": url, "clientTLS": root } })).await?;
        trial.apply_dapr("HTTPEndpoint", "without-root", json!({ "spec": { "baseUrl": url } })).await?;
        let caller = trial.deploy(&App::new("caller")).await?.remove(0);
        let answer = caller.ask("GET", "/v1.0/invoke/with-root/method/greeting", None).await?;
        ensure!(answer.status == 200 && answer.body.contains("hello"), "{}: {}", answer.status, answer.body);
        ensure!(!service.received("/greeting").is_empty(), "the service got no call");
        let answer = caller.ask("GET", "/v1.0/invoke/without-root/method/greeting", None).await?;
        ensure!(answer.status >= 500 && answer.body.contains("certificate"), "{}: {}", answer.status, answer.body);
        Ok(())
    })
    .await
}

/// Runs a workflow that starts a child in the application `guarded`, and returns the parent's final state.
async fn run_child_in_guarded(caller: &Sidecar) -> Result<Value> {
    let started = caller.ask("POST", "/v1.0/workflows/dapr/outsource/start", Some(&json!("guarded"))).await?;
    ensure!(started.status == 202, "the start answered {}: {}", started.status, started.body);
    let started: Value = serde_json::from_str(&started.body)?;
    let path = format!("/v1.0/workflows/dapr/{}", started["instanceID"].as_str().context("the workflow has no id")?);
    wait_for("the workflow ends", ARRIVES, async || {
        let state: Value = serde_json::from_str(&caller.ask("GET", &path, None).await?.body)?;
        ensure!(matches!(state["runtimeStatus"].as_str(), Some("COMPLETED" | "FAILED")), "it is {state}");
        Ok(Some(state))
    })
    .await
}

async fn a_workflow_access_policy_limits_who_may_start_workflows() -> Result<()> {
    with_namespace("sees-policies", async |trial| {
        let actors = json!([{ "name": "actorStateStore", "value": "true" }]);
        trial.apply_dapr("Component", "actors", component("state.in-memory", actors)).await?;
        let apps = ["caller", "guarded"].map(|id| App::new(id).running("payment-service"));
        let sidecars = try_join_all(apps.iter().map(|app| trial.deploy(app))).await?.concat();
        let caller = sidecars.first().context("no sidecar")?;
        let allowed = async || {
            let state = run_child_in_guarded(caller).await?;
            ensure!(state["runtimeStatus"] == "COMPLETED", "it ended as {state}");
            Ok(())
        };
        arrives("a start without any policy", allowed).await?;
        let callers = json!([{ "appID": "another" }]);
        let workflows = json!([{ "name": "*", "operations": ["schedule"] }]);
        let rules = json!([{ "callers": callers, "workflows": workflows }]);
        let policy = json!({ "spec": { "rules": rules }, "scopes": ["guarded"] });
        trial.apply_dapr("WorkflowAccessPolicy", "guard", policy).await?;
        arrives("a refusal under a policy for another caller", async || {
            let state = run_child_in_guarded(caller).await?;
            ensure!(state.to_string().contains("denied by workflow access policy"), "it ended as {state}");
            Ok(())
        })
        .await?;
        trial.delete_dapr("WorkflowAccessPolicy", "guard").await?;
        arrives("a start after the last policy is gone", allowed).await
    })
    .await
}
