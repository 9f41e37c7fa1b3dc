//! Changed objects reach unmodified sidecars of 1.18. daprd applies changes of some kinds while it runs, and reloads
//! its runtime once for the others. An object whose relevant fields are the same causes no reload. Some tests restart,
//! remove or suspend the operator or the API server meanwhile.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster::process::{Identity, Suspended};
use cluster::{control_plane, wait_for, wait_until};
use e2e::compat::{restart_operator, scale_operator};
use e2e::traffic::Traffic;
use e2e::traffic::bounds::Fault;
use e2e::trial::objects::{self, component, shared_secret, store_with_prefix_from_secret, subscription};
use e2e::trial::{App, Sidecar, Trial, Watched, holds_for, with_namespace};
use futures::future::try_join_all;
use programs::progress::say;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

e2e::tests! {
    OWN_NAMESPACE.about(&[Operator]) => [
        components_subscriptions_mcp_servers_and_policies_apply_without_a_reload,
        configurations_endpoints_and_resiliencies_reload_once_for_a_change_and_never_for_a_label,
        a_component_comes_and_goes_with_its_scopes,
        a_rotated_secret_reaches_its_components_and_reloads_nobody,
    ],
    WHOLE_CONTROL_PLANE.about(&[Operator]) => [
        changes_made_while_the_operator_was_away_arrive_and_reload_only_whom_they_concern,
        no_sidecar_reloads_when_the_operator_is_suspended_for_a_minute,
        no_sidecar_reloads_when_the_api_server_is_suspended_for_a_minute,
        changes_behind_an_expired_version_arrive_and_reload_nobody,
        a_missing_secret_delays_no_other_change_after_a_restart_of_the_operator,
    ],
    WHOLE_CONTROL_PLANE.timed().about(&[Operator]) => [
        a_restart_of_the_operator_under_load_fails_no_call_and_reloads_no_sidecar,
    ],
}

/// Time limit for a change to reach a sidecar with open streams.
const ARRIVES: Duration = Duration::from_secs(20);
/// daprd waits up to a minute between attempts to reconnect to the operator.
const ARRIVES_AFTER_ABSENCE: Duration = Duration::from_mins(2);
/// How long a sidecar is observed. A reload takes about 2 s and would be an error.
const WATCHED: Duration = Duration::from_secs(15);
const ABSENCE: Duration = Duration::from_mins(1);
const API_SERVER_READY: Duration = Duration::from_mins(1);
const OPERATORS: usize = 2;

fn mcp_server(path: &str) -> Value {
    let transport = json!({ "url": format!("http://127.0.0.1:9/{path}") });
    json!({ "spec": { "ignoreErrors": true, "endpoint": { "streamableHTTP": transport } } })
}

fn policy(workflow: &str) -> Value {
    let workflows = json!([{ "name": workflow, "operations": ["schedule"] }]);
    json!({ "spec": { "rules": [{ "callers": [{ "appID": "other" }], "workflows": workflows }] } })
}

fn configuration(sampling: &str) -> Value {
    let token = json!({ "name": "authorization", "secretKeyRef": { "name": "shared", "key": "value" } });
    let otel =
        json!({ "endpointAddress": "127.0.0.1:4317", "protocol": "grpc", "isSecure": false, "headers": [token] });
    json!({ "spec": { "tracing": { "samplingRate": sampling, "otel": otel } } })
}

fn endpoint(host: &str) -> Value {
    let token = json!({ "name": "Authorization", "secretKeyRef": { "name": "shared", "key": "value" } });
    json!({ "spec": { "baseUrl": format!("http://{host}.example"), "headers": [token] } })
}

fn resiliency(timeout: &str) -> Value {
    json!({ "spec": { "policies": { "timeouts": { "short": timeout } }, "targets": { "apps": {} } } })
}

/// Creates an object of each kind for which daprd reloads. Some have values that the sidecar itself resolves, from its
/// environment or from a secret store. daprd compares the object that it receives with the resolved one.
async fn prepare_reloading_kinds(trial: &Trial) -> Result<()> {
    trial.apply(shared_secret("one")).await?;
    trial.apply_dapr("Component", "environment", component("secretstores.local.env", json!([]))).await?;
    trial.apply_dapr("Configuration", "settings", configuration("0")).await?;
    trial.apply_dapr("HTTPEndpoint", "with-secret", endpoint("one")).await?;
    trial.apply_dapr("HTTPEndpoint", "plain", json!({ "spec": { "baseUrl": "http://plain.example" } })).await?;
    trial.apply_dapr("Resiliency", "policies", resiliency("5s")).await?;
    let from_environment = json!({ "name": "X-Region", "envRef": "HOME" });
    let spec = json!({ "baseUrl": "http://environment.example", "headers": [from_environment] });
    trial.apply_dapr("HTTPEndpoint", "from-environment", json!({ "spec": spec })).await?;
    let from_store = json!({ "name": "X-Region", "secretKeyRef": { "name": "HOME", "key": "HOME" } });
    let spec = json!({ "baseUrl": "http://store.example", "headers": [from_store] });
    let stored = json!({ "spec": spec, "auth": { "secretStore": "environment" } });
    trial.apply_dapr("HTTPEndpoint", "from-store", stored).await
}

async fn arrives(what: &str, check: impl AsyncFn() -> Result<()>) -> Result<()> {
    wait_for(what, ARRIVES, async || check().await.map(Some)).await
}

/// Waits until a line that contains `text` was logged once more than `before`.
async fn logs_once_more(sidecar: &Sidecar, text: &str, before: usize) -> Result<()> {
    arrives(&format!("the sidecar logs `{text}`"), async || {
        let now = sidecar.logged(text).await?;
        ensure!(now > before, "{now} times so far, {before} times before");
        Ok(())
    })
    .await
}

/// An object of a kind whose changes daprd applies while it runs.
struct Applied {
    kind: &'static str,
    /// List for this kind in the sidecar's metadata.
    list: &'static str,
    /// Entry of the object in this list.
    entry: &'static str,
    fields: Value,
    changed_fields: Value,
    /// Part of daprd's log line about the change.
    log_line: &'static str,
}

fn applied_while_daprd_runs() -> [Applied; 4] {
    let bulk = |mut fields: Value| {
        fields["spec"]["bulkSubscribe"] = json!({ "enabled": true });
        fields
    };
    [
        Applied {
            kind: "Component",
            list: "components",
            entry: "tried",
            fields: component("state.in-memory", json!([])),
            changed_fields: component("state.in-memory", json!([{ "name": "keyPrefix", "value": "none" }])),
            log_line: "Closing existing Component to reload: tried",
        },
        Applied {
            kind: "Subscription",
            list: "subscriptions",
            entry: "orders",
            fields: subscription("orders"),
            changed_fields: bulk(subscription("orders")),
            log_line: "Closing existing Subscription to reload: tried",
        },
        Applied {
            kind: "MCPServer",
            list: "mcpServers",
            entry: "tried",
            fields: mcp_server("one"),
            changed_fields: mcp_server("two"),
            // daprd also logs when it closes the old one. But it loads the new one only later, even if that was deleted
            // meanwhile.
            log_line: "MCPServer loaded: tried (http://127.0.0.1:9/two)",
        },
        Applied {
            kind: "WorkflowAccessPolicy",
            list: "workflowAccessPolicies",
            entry: "tried",
            fields: policy("one"),
            changed_fields: policy("two"),
            log_line: "Recompiled 1 workflow access policy resource(s)",
        },
    ]
}

async fn applies_while_it_runs(trial: &Trial, sidecar: &Sidecar, applied: Applied) -> Result<()> {
    let Applied { kind, list, entry, fields, changed_fields, log_line } = applied;
    trial.apply_dapr(kind, "tried", fields).await?;
    arrives(&format!("a new {kind}"), async || sidecar.has(list, entry).await).await?;
    let before = sidecar.logged(log_line).await?;
    trial.apply_dapr(kind, "tried", changed_fields).await?;
    logs_once_more(sidecar, log_line, before).await?;
    arrives(&format!("a changed {kind}"), async || sidecar.has(list, entry).await).await?;
    trial.delete_dapr(kind, "tried").await?;
    arrives(&format!("a deleted {kind}"), async || sidecar.lacks(list, entry).await).await?;
    sidecar.is_undisturbed().await.with_context(|| format!("after changes of a {kind}"))
}

async fn components_subscriptions_mcp_servers_and_policies_apply_without_a_reload() -> Result<()> {
    with_namespace("hot-applied", async |trial| {
        trial.apply_dapr("Component", "bus", component("pubsub.in-memory", json!([]))).await?;
        let actors = json!([{ "name": "actorStateStore", "value": "true" }]);
        trial.apply_dapr("Component", "actors", component("state.in-memory", actors)).await?;
        let sidecar = trial.deploy(&App::new("watcher")).await?.remove(0);
        for applied in applied_while_daprd_runs() {
            applies_while_it_runs(trial, &sidecar, applied).await?;
        }
        Ok(())
    })
    .await
}

/// Labels an object. Sidecars ignore labels.
fn label(trial: &Trial, kind: &str, name: &str, value: &str) -> Result<()> {
    let label = format!("touched={value}");
    trial.cluster.kubectl(&["label", "--overwrite", "-n", trial.namespace, kind, name, &label]).map(drop)
}

async fn configurations_endpoints_and_resiliencies_reload_once_for_a_change_and_never_for_a_label() -> Result<()> {
    with_namespace("hot-reloaded", async |trial| {
        prepare_reloading_kinds(trial).await?;
        let app = App::new("watcher").configured("settings");
        let sidecar = trial.deploy(&app).await?.remove(0);
        let kinds = [
            ("Configuration", "settings", configuration("1")),
            ("HTTPEndpoint", "with-secret", endpoint("two")),
            ("Resiliency", "policies", resiliency("6s")),
        ];
        for (kind, name, _) in &kinds {
            label(trial, kind, name, "before")?;
        }
        holds_for(WATCHED, async || sidecar.reloaded_at_most(0).await).await.context("after all were labelled")?;
        for (reloads, (kind, name, changed)) in kinds.into_iter().enumerate() {
            trial.apply_dapr(kind, name, changed).await?;
            logs_once_more(&sidecar, "triggering SIGHUP reload", reloads).await?;
            label(trial, kind, name, "after")?;
            holds_for(WATCHED, async || sidecar.reloaded_at_most(reloads + 1).await)
                .await
                .with_context(|| format!("after {kind} {name} was changed and labelled"))?;
            trial.ready(&app).await?;
        }
        Ok(())
    })
    .await
}

async fn a_component_comes_and_goes_with_its_scopes() -> Result<()> {
    with_namespace("hot-scopes", async |trial| {
        let first = trial.deploy(&App::new("first")).await?.remove(0);
        let second = trial.deploy(&App::new("second")).await?.remove(0);
        let scoped = |apps: Value| {
            let mut fields = component("state.in-memory", json!([]));
            fields["scopes"] = apps;
            fields
        };
        let both = [&first, &second];
        for (scopes, expected) in [
            (json!(["first"]), [true, false]),
            (json!(["second"]), [false, true]),
            (json!([]), [true, true]),
            (json!(["neither"]), [false, false]),
        ] {
            trial.apply_dapr("Component", "kept", scoped(scopes.clone())).await?;
            for (sidecar, is_in_scope) in both.into_iter().zip(expected) {
                arrives(&format!("scopes {scopes}"), async || {
                    if is_in_scope {
                        sidecar.has("components", "kept").await?;
                        sidecar.keeps_state("kept").await
                    } else {
                        sidecar.lacks("components", "kept").await
                    }
                })
                .await?;
            }
        }
        first.is_undisturbed().await?;
        second.is_undisturbed().await
    })
    .await
}

async fn a_rotated_secret_reaches_its_components_and_reloads_nobody() -> Result<()> {
    with_namespace("hot-rotated", async |trial| {
        prepare_reloading_kinds(trial).await?;
        trial.apply_dapr("Component", "rotating", store_with_prefix_from_secret(trial)?).await?;
        let sidecar = trial.deploy(&App::new("watcher").configured("settings")).await?.remove(0);
        sidecar.keeps_state("rotating").await?;
        trial.apply(shared_secret("two")).await?;
        arrives("a rotated Secret", async || {
            let kept = sidecar.kept_state("rotating").await?;
            ensure!(kept.is_none(), "the sidecar still finds the key, so it uses the old prefix");
            Ok(())
        })
        .await?;
        trial.apply(shared_secret("one")).await?;
        arrives("a Secret rotated back", async || {
            let kept = sidecar.kept_state("rotating").await?;
            ensure!(kept.is_some(), "the sidecar does not find the key, so it does not use the first prefix");
            Ok(())
        })
        .await?;
        holds_for(WATCHED, async || sidecar.is_undisturbed().await).await
    })
    .await
}

/// The second operator starts with objects that it cannot read.
async fn a_restart_of_the_operator_under_load_fails_no_call_and_reloads_no_sidecar() -> Result<()> {
    with_namespace("hot-restart", async |trial| {
        prepare_reloading_kinds(trial).await?;
        // `plain` has no references, so the operator may send it again to a sidecar that it does not know.
        trial.apply_dapr("Configuration", "plain", objects::configuration("10s")).await?;
        let (app, plain) = (App::new("watcher").configured("settings"), App::new("plain").configured("plain"));
        let watchers = try_join_all([&app, &plain].map(|app| trial.deploy(app))).await?.concat();
        let all = Watched::with_applications(&trial.access, watchers).await?;
        let mut traffic = Traffic::of_default_sidecar(trial).await?;
        let restart = async || {
            let before = all.reconnections().await?;
            restart_operator(&trial.cluster)?;
            all.reconnect(&before).await?;
            holds_for(WATCHED, async || all.are_undisturbed().await).await
        };
        traffic.cause(Fault::Unnoticed, "the operator restarts", restart()).await?;
        let mut unreadable = configuration("0");
        unreadable["spec"]["tracing"]["otel"]["timeout"] = "10".into();
        trial.apply_dapr("Configuration", "settings", unreadable).await?;
        trial.apply_dapr("Configuration", "plain", objects::configuration("10")).await?;
        traffic.cause(Fault::Unnoticed, "it restarts with unreadable objects", restart()).await?;
        traffic.end().await?;
        trial.deploy(&app.replicas(2)).await.context("a new pod of the application")?;
        all.are_undisturbed().await
    })
    .await
}

fn scoped_to(app: &str, mut fields: Value) -> Value {
    fields["scopes"] = json!([app]);
    fields
}

/// Each of these apps gets one change for which daprd reloads.
const RELOADING: [&str; 5] = ["gains-policy", "loses-policy", "loses-endpoint", "leaves-scope", "gets-reference"];

async fn prepare_absence(trial: &Trial) -> Result<()> {
    let store = || component("state.in-memory", json!([]));
    prepare_reloading_kinds(trial).await?;
    trial.apply_dapr("Component", "old", store()).await?;
    trial.apply_dapr("Component", "moved", scoped_to("watcher", store())).await?;
    trial.apply_dapr("Component", "rotating", store_with_prefix_from_secret(trial)?).await?;
    trial.apply_dapr("Resiliency", "old", scoped_to("loses-policy", resiliency("8s"))).await?;
    for (name, app) in [("old", "loses-endpoint"), ("narrowed", "leaves-scope"), ("referring", "gets-reference")] {
        trial.apply_dapr("HTTPEndpoint", name, scoped_to(app, endpoint(name))).await?;
    }
    trial.apply_secret("other", json!({ "value": "other" })).await
}

async fn change_in_absence(trial: &Trial) -> Result<()> {
    let store = || component("state.in-memory", json!([]));
    trial.apply_dapr("Component", "new", store()).await?;
    trial.delete_dapr("Component", "old").await?;
    trial.apply_dapr("Component", "moved", scoped_to("gains-policy", store())).await?;
    trial.apply(shared_secret("two")).await?;
    trial.apply_dapr("MCPServer", "tools", mcp_server("one")).await?;
    trial.apply_dapr("WorkflowAccessPolicy", "guard", policy("one")).await?;
    trial.apply_dapr("Resiliency", "new", scoped_to("gains-policy", resiliency("7s"))).await?;
    trial.delete_dapr("Resiliency", "old").await?;
    trial.delete_dapr("HTTPEndpoint", "old").await?;
    trial.apply_dapr("HTTPEndpoint", "narrowed", scoped_to("nobody", endpoint("narrowed"))).await?;
    let mut referring = scoped_to("gets-reference", endpoint("referring"));
    referring["spec"]["headers"][0]["secretKeyRef"]["name"] = "other".into();
    trial.apply_dapr("HTTPEndpoint", "referring", referring).await
}

async fn changes_made_while_the_operator_was_away_arrive_and_reload_only_whom_they_concern() -> Result<()> {
    with_namespace("hot-away", async |trial| {
        prepare_absence(trial).await?;
        let watcher = trial.deploy(&App::new("watcher").configured("settings")).await?.remove(0);
        let concerned = try_join_all(RELOADING.map(App::new).iter().map(|app| trial.deploy(app))).await?.concat();
        let [gains_policy, loses_policy, loses_endpoint, leaves_scope, gets_reference] = &concerned[..] else {
            bail!("{} sidecars run", concerned.len());
        };
        watcher.keeps_state("rotating").await?;
        let all = Watched::with_applications(&trial.access, vec![watcher.clone()]).await?;
        let before = all.reconnections().await?;
        scale_operator(&trial.access, &trial.cluster, 0).await?;
        change_in_absence(trial).await?;
        scale_operator(&trial.access, &trial.cluster, OPERATORS).await?;
        wait_for("the changes arrive", ARRIVES_AFTER_ABSENCE, async || {
            watcher.has("components", "new").await?;
            watcher.lacks("components", "old").await?;
            watcher.lacks("components", "moved").await?;
            ensure!(watcher.kept_state("rotating").await?.is_none(), "the sidecar uses the Secret's former value");
            watcher.has("mcpServers", "tools").await?;
            watcher.has("workflowAccessPolicies", "guard").await?;
            gains_policy.has("components", "moved").await?;
            gains_policy.has("resiliencies", "new").await?;
            loses_policy.lacks("resiliencies", "old").await?;
            loses_endpoint.lacks("httpEndpoints", "old").await?;
            leaves_scope.lacks("httpEndpoints", "narrowed").await?;
            ensure!(!gets_reference.reloads().await?.is_empty(), "the changed reference has caused no reload");
            Ok(Some(()))
        })
        .await?;
        all.reconnect(&before).await?;
        holds_for(WATCHED, async || {
            try_join_all(concerned.iter().map(|sidecar| sidecar.reloaded_at_most(1))).await?;
            all.are_undisturbed().await
        })
        .await
    })
    .await
}

async fn processes_of_the_operator(trial: &Trial) -> Result<Vec<Identity>> {
    let mut all = Vec::new();
    for pod in trial.access.pod_names(control_plane::NAMESPACE, "dapr-operator").await? {
        all.extend(trial.cluster.container_processes(control_plane::NAMESPACE, &pod, "dapr-operator")?);
    }
    ensure!(all.len() >= OPERATORS, "the operator has {} processes", all.len());
    Ok(all)
}

/// Suspends processes for a minute. A later change reaches the sidecar, and no sidecar reloads.
async fn recovers_from(trial: &Trial, processes: Vec<Identity>, name: &str) -> Result<()> {
    prepare_reloading_kinds(trial).await?;
    trial.apply_dapr("Component", "kept", component("state.in-memory", json!([]))).await?;
    let watcher = trial.deploy(&App::new("watcher").configured("settings")).await?.remove(0);
    let all = Watched::with_applications(&trial.access, vec![watcher.clone()]).await?;
    let until = Instant::now() + ABSENCE;
    let suspended = Suspended::suspend(processes)?;
    sleep_until(until).await;
    drop(suspended);
    say(format!("{name} continues after {ABSENCE:?}"));
    trial.apply_dapr("Component", "new", component("state.in-memory", json!([]))).await?;
    wait_for("a change arrives", ARRIVES_AFTER_ABSENCE, async || {
        watcher.has("components", "new").await?;
        watcher.has("components", "kept").await?;
        Ok(Some(()))
    })
    .await?;
    watcher.keeps_state("kept").await?;
    holds_for(WATCHED, async || all.are_undisturbed().await).await
}

async fn no_sidecar_reloads_when_the_operator_is_suspended_for_a_minute() -> Result<()> {
    with_namespace("hot-stopped", async |trial| {
        recovers_from(trial, processes_of_the_operator(trial).await?, "the operator").await
    })
    .await
}

async fn no_sidecar_reloads_when_the_api_server_is_suspended_for_a_minute() -> Result<()> {
    with_namespace("hot-outage", async |trial| {
        recovers_from(trial, trial.cluster.api_server_processes()?, "the API server").await
    })
    .await
}

async fn lists_of_components(trial: &Trial) -> Result<f64> {
    let metrics = control_plane::scrape(&trial.access, "dapr-operator").await?;
    metrics.sum(r#"dapr_operator_lists_total{kind="Component"}"#).context("the operator counts no lists")
}

/// A restarted API server does not know older resource versions and answers with code 410. The operator is suspended
/// during the changes, so it gets them only from its next list.
async fn changes_behind_an_expired_version_arrive_and_reload_nobody() -> Result<()> {
    with_namespace("hot-expired", async |trial| {
        prepare_reloading_kinds(trial).await?;
        trial.apply_dapr("Component", "old", component("state.in-memory", json!([]))).await?;
        let watcher = trial.deploy(&App::new("watcher").configured("settings")).await?.remove(0);
        let all = Watched::with_applications(&trial.access, vec![watcher.clone()]).await?;
        let (operators, lists) = (processes_of_the_operator(trial).await?, lists_of_components(trial).await?);
        let suspended = Suspended::suspend(operators.clone())?;
        // The kubelet starts it again.
        trial.cluster.api_server_processes()?.iter().try_for_each(Identity::kill)?;
        ensure!(wait_until(API_SERVER_READY, || trial.cluster.admin().is_ready()), "the API server does not return");
        trial.apply_dapr("Component", "new", component("state.in-memory", json!([]))).await?;
        trial.delete_dapr("Component", "old").await?;
        drop(suspended);
        wait_for("the changes arrive", ARRIVES_AFTER_ABSENCE, async || {
            watcher.has("components", "new").await?;
            watcher.lacks("components", "old").await.map(Some)
        })
        .await?;
        ensure!(operators.iter().all(Identity::is_alive), "the operator was restarted, so it had no old version");
        ensure!(lists_of_components(trial).await? > lists, "the operator did not list, so its watch had not expired");
        holds_for(WATCHED, async || all.are_undisturbed().await).await
    })
    .await
}

/// The new operator does not know the value that the sidecar has, so it cannot answer the sidecar's polls.
async fn a_missing_secret_delays_no_other_change_after_a_restart_of_the_operator() -> Result<()> {
    with_namespace("hot-missing", async |trial| {
        trial.apply(shared_secret("one")).await?;
        trial.apply_dapr("Component", "kept", store_with_prefix_from_secret(trial)?).await?;
        trial.apply_dapr("Component", "old", component("state.in-memory", json!([]))).await?;
        let watcher = trial.deploy(&App::new("watcher")).await?.remove(0);
        watcher.keeps_state("kept").await?;
        trial.cluster.kubectl(&["delete", "secret", "shared", "-n", trial.namespace])?;
        let all = Watched::from_now([watcher.clone()], Watched::STREAMS).await?;
        scale_operator(&trial.access, &trial.cluster, 0).await?;
        let before = all.reconnections().await?;
        trial.delete_dapr("Component", "old").await?;
        trial.apply_dapr("Component", "new", component("state.in-memory", json!([]))).await?;
        scale_operator(&trial.access, &trial.cluster, OPERATORS).await?;
        all.reconnect(&before).await?;
        arrives("a new Component", async || watcher.has("components", "new").await).await?;
        arrives("a deletion", async || watcher.lacks("components", "old").await).await?;
        holds_for(WATCHED, async || all.are_undisturbed().await).await?;
        let kept = watcher.kept_state("kept").await?;
        ensure!(kept.is_some(), "the sidecar does not find the key, so it lost the prefix");
        Ok(())
    })
    .await
}
