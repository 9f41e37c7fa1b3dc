//! Invalid or unusual objects must not harm running sidecars or other namespaces. The sidecars are unmodified (daprd
//! 1.18). Each test has its own namespaces, so the tests run concurrently.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::wait_for;
use e2e::trial::objects::{component, configuration};
use e2e::trial::{App, Sidecar, Trial, holds_for, with_namespace};
use serde_json::{Value, json};

e2e::tests! {
    OWN_NAMESPACE.short() => [
        an_http_endpoint_with_a_header_from_the_environment_is_one_reload_and_no_more,
        an_http_endpoint_with_a_header_from_another_secret_store_is_one_reload_and_no_more,
        an_unreadable_edit_of_a_configuration_disturbs_none_of_its_sidecars,
        an_unreadable_edit_of_an_mcp_server_takes_it_from_no_sidecar,
        an_object_that_cannot_be_read_has_a_warning_that_names_the_field_and_what_is_in_it,
        secrets_that_cannot_be_fetched_keep_no_other_sidecar_from_its_own,
        another_key_of_a_secret_in_use_reaches_a_running_sidecar,
    ],
}

/// Time limit for a change to reach a sidecar.
const ARRIVES: Duration = Duration::from_secs(30);
/// How long a sidecar is observed. A reload takes about 2 s, the exit of a container less than 1 s.
const WATCHED: Duration = Duration::from_secs(8);

/// Applies an HTTPEndpoint in a namespace with two sidecars, one of them in its scopes. daprd reloads once for a new
/// endpoint.
async fn one_reload_for(namespace: &'static str, endpoint: Value) -> Result<()> {
    with_namespace(namespace, async |trial| {
        trial.apply_dapr("Component", "environment", component("secretstores.local.env", json!([]))).await?;
        let (caller, bystander) = (App::new("caller"), App::new("bystander"));
        let (mut callers, mut bystanders) = tokio::try_join!(trial.deploy(&caller), trial.deploy(&bystander))?;
        let (sidecar, bystander) = (callers.remove(0), bystanders.remove(0));
        let mut endpoint = endpoint;
        endpoint["scopes"] = json!(["caller"]);
        trial.apply_dapr("HTTPEndpoint", "region", endpoint).await?;
        wait_for("the endpoint arrives", ARRIVES, async || Ok((!sidecar.reloads().await?.is_empty()).then_some(())))
            .await?;
        holds_for(WATCHED, async || {
            sidecar.reloaded_at_most(1).await?;
            bystander.is_undisturbed().await
        })
        .await?;
        trial.ready(&caller).await?;
        sidecar.has("httpEndpoints", "region").await
    })
    .await
}

async fn an_http_endpoint_with_a_header_from_the_environment_is_one_reload_and_no_more() -> Result<()> {
    let headers = json!([{ "name": "X-Region", "envRef": "HOME" }]);
    one_reload_for("faults-environment", json!({ "spec": { "baseUrl": "http://region.example", "headers": headers } }))
        .await
}

async fn an_http_endpoint_with_a_header_from_another_secret_store_is_one_reload_and_no_more() -> Result<()> {
    let headers = json!([{ "name": "X-Region", "secretKeyRef": { "name": "HOME", "key": "HOME" } }]);
    let spec = json!({ "baseUrl": "http://region.example", "headers": headers });
    one_reload_for("faults-store", json!({ "spec": spec, "auth": { "secretStore": "environment" } })).await
}

/// An MCPServer with a time limit for calls, which is any text for the API server.
fn mcp_server(timeout: &str) -> Value {
    let endpoint = json!({ "streamableHTTP": { "url": "http://127.0.0.1:9/mcp", "timeout": timeout } });
    json!({ "spec": { "ignoreErrors": true, "endpoint": endpoint } })
}

fn state_store() -> Value {
    component("state.in-memory", json!([{ "name": "actorStateStore", "value": "true" }]))
}

/// An object whose time limit is edited.
#[derive(Clone, Copy)]
struct Edited {
    kind: &'static str,
    name: &'static str,
    /// List for this kind in a sidecar's metadata, if there is one.
    list: Option<&'static str>,
    /// Returns the object's fields with this time limit.
    fields: fn(&str) -> Value,
}

const CONFIGURATION: Edited = Edited { kind: "Configuration", name: "settings", list: None, fields: configuration };
const MCP_SERVER: Edited = Edited { kind: "MCPServer", name: "tools", list: Some("mcpServers"), fields: mcp_server };

const READABLE: &str = "10s";
/// An invalid duration, because the unit is missing. Sidecars cannot parse it either.
const UNREADABLE: &str = "10";

/// Fails if the edit disturbed the sidecar or removed its resources.
async fn is_as_before(sidecar: &Sidecar, Edited { kind, name, list, .. }: Edited) -> Result<()> {
    sidecar.is_undisturbed().await.with_context(|| format!("after {kind} {name} was edited"))?;
    if let Some(list) = list {
        sidecar.has(list, name).await?;
    }
    sidecar.has("components", "kept").await?;
    sidecar.keeps_state("kept").await
}

async fn an_unreadable_edit_disturbs_nobody(namespace: &'static str, edited: Edited) -> Result<()> {
    let Edited { kind, name, fields, .. } = edited;
    with_namespace(namespace, async |trial| {
        trial.apply_dapr("Component", "kept", state_store()).await?;
        trial.apply_dapr(kind, name, fields(READABLE)).await?;
        let app = App::new("keeper");
        let app = if kind == "Configuration" { app.configured(name) } else { app };
        let sidecar = trial.deploy(&app).await?.remove(0);
        is_as_before(&sidecar, edited).await?;
        trial.apply_dapr(kind, name, fields(UNREADABLE)).await?;
        holds_for(WATCHED, async || is_as_before(&sidecar, edited).await).await?;
        for sidecar in trial.deploy(&app.replicas(2)).await? {
            is_as_before(&sidecar, edited).await?;
        }
        Ok(())
    })
    .await
}

async fn an_unreadable_edit_of_a_configuration_disturbs_none_of_its_sidecars() -> Result<()> {
    an_unreadable_edit_disturbs_nobody("faults-configuration", CONFIGURATION).await
}

/// There are no such tests for Component and HTTPEndpoint, because the operator can parse all objects that their
/// schemas allow.
async fn an_unreadable_edit_of_an_mcp_server_takes_it_from_no_sidecar() -> Result<()> {
    an_unreadable_edit_disturbs_nobody("faults-mcp", MCP_SERVER).await
}

async fn an_object_that_cannot_be_read_has_a_warning_that_names_the_field_and_what_is_in_it() -> Result<()> {
    with_namespace("faults-told", async |trial| {
        for Edited { kind, name, fields, .. } in [CONFIGURATION, MCP_SERVER] {
            trial.apply_dapr(kind, name, fields(UNREADABLE)).await?;
            wait_for(&format!("a warning about {kind} {name}"), ARRIVES, async || {
                let warnings = trial.warnings(kind, name).await?;
                let names_both = |warning: &String| warning.contains("timeout") && warning.contains(UNREADABLE);
                ensure!(warnings.iter().any(names_both), "its warnings are {warnings:?}");
                Ok(Some(()))
            })
            .await?;
        }
        Ok(())
    })
    .await
}

/// Number of Components whose Secret cannot exist. The operator reads half as many Secrets of a namespace concurrently.
const UNFETCHABLE: usize = 16;

/// A state store in Valkey with its password in a Secret.
fn valkey(secret: &str) -> Value {
    let password = json!({ "name": "redisPassword", "secretKeyRef": { "name": secret, "key": "password" } });
    let host = json!({ "name": "redisHost", "value": "valkey.cache.svc:6379" });
    component("state.redis", json!([host, password]))
}

fn scoped(mut fields: Value, app: &str) -> Value {
    fields["scopes"] = json!([app]);
    fields
}

/// Creates a state store, and then its Secret.
async fn add_store_and_secret(trial: &Trial, app: &str) -> Result<()> {
    trial.apply_dapr("Component", "orders", scoped(valkey("orders-password"), app)).await?;
    let password = trial.cluster.credentials()?.valkey_password;
    trial.apply_secret("orders-password", json!({ "password": password })).await
}

/// Starts a sidecar with a state store whose Secret is new. Without the password, the sidecar would not become ready.
async fn works_with_a_new_secret(trial: &Trial, app: &str) -> Result<()> {
    add_store_and_secret(trial, app).await?;
    trial.deploy(&App::new(app)).await?.remove(0).keeps_state("orders").await
}

async fn secrets_that_cannot_be_fetched_keep_no_other_sidecar_from_its_own() -> Result<()> {
    with_namespace("faults-secrets", async |trial| {
        let neighbour = trial.deploy(&App::new("neighbour")).await?.remove(0);
        for number in 1..=UNFETCHABLE {
            let component = scoped(valkey(&format!("my secret {number}")), "unlucky");
            trial.apply_dapr("Component", &format!("unlucky-{number}"), component).await?;
        }
        // Sidecars get the changes of one kind in order, so the operator has handled all Components before this one.
        let last = scoped(state_store(), "neighbour");
        trial.apply_dapr("Component", "last", last).await?;
        wait_for("the operator has read all of them", ARRIVES, async || {
            neighbour.has("components", "last").await.map(Some)
        })
        .await?;
        let elsewhere = with_namespace("faults-elsewhere", async |other| works_with_a_new_secret(other, "lucky").await);
        let here = works_with_a_new_secret(trial, "not-in-scope");
        let (elsewhere, here) = tokio::join!(elsewhere, here);
        elsewhere.context("in another namespace")?;
        here.context("in the same namespace, out of scope")?;
        neighbour.is_undisturbed().await
    })
    .await
}

async fn another_key_of_a_secret_in_use_reaches_a_running_sidecar() -> Result<()> {
    with_namespace("faults-key", async |trial| {
        trial.apply_secret("prefixes", json!({ "one": "1", "two": "2" })).await?;
        let store = |key: &str| {
            let prefix = json!({ "name": "keyPrefix", "secretKeyRef": { "name": "prefixes", "key": key } });
            component("state.in-memory", json!([prefix]))
        };
        trial.apply_dapr("Component", "first", store("one")).await?;
        let app = App::new("reader");
        let sidecar = trial.deploy(&app).await?.remove(0);
        trial.apply_dapr("Component", "second", store("two")).await?;
        wait_for("its Component arrives", ARRIVES, async || sidecar.has("components", "second").await.map(Some))
            .await?;
        for sidecar in trial.deploy(&app.replicas(2)).await? {
            sidecar.has("components", "second").await?;
            sidecar.is_undisturbed().await?;
        }
        Ok(())
    })
    .await
}
