//! Runs the webhook in the process of the test.
#![allow(dead_code, clippy::unwrap_used, clippy::panic, reason = "test helpers; each program uses its own part")]

pub mod server;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::ConnectInfo;
use axum::response::Response;
use http::Request;
use identity::{AnchorsRx, TrustAnchors};
use injector::args::{Args, Config, ConfigError, Environment};
use injector::cluster::Cluster;
use injector::core::allowed_users::AllowedUsers;
use injector::core::components::ComponentResource;
use injector::core::context::{Mtls, TokenVolume};
use injector::core::{ClusterState, Installation, Ownership, ReviewContext, Reviewed, review};
use injector::events::Notices;
use injector::metrics::Metrics;
use injector::owners::Owners;
use injector::webhook::{ClusterAccess, Webhook, router};
use serde_json::{Value, json};
use testkit::api_server::ApiServer;
use tokio::sync::watch;
use tower::ServiceExt as _;

/// The configuration from `env` and `flags`.
pub fn config(env: &BTreeMap<String, String>, flags: &[&str]) -> Result<Config, ConfigError> {
    let args: Args = runtime::args::try_parse("injector", flags).unwrap();
    let variable = |name: &str| env.get(name).cloned();
    let resolv_conf = || Ok(String::new());
    args.into_config(&Environment { variable: &variable, resolv_conf: &resolv_conf })
}

/// The environment variables that the chart sets by default.
pub fn chart_env() -> BTreeMap<String, String> {
    let pairs = [
        ("NAMESPACE", "dapr-system"),
        ("KUBE_CLUSTER_DOMAIN", "cluster.local"),
        ("SIDECAR_IMAGE", "ghcr.io/dapr/daprd:1.19.0"),
        ("SIDECAR_IMAGE_PULL_POLICY", "IfNotPresent"),
    ];
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

pub fn anchors(pem: &str) -> AnchorsRx {
    let anchors = TrustAnchors::parse(pem.to_owned()).unwrap();
    tokio::sync::watch::channel(Some(Arc::new(anchors))).1
}

/// The `ownerReferences` that a [`webhook`] can verify in the namespace `shop`.
pub fn owners() -> Value {
    json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "u-1", "controller": true}])
}

/// A webhook that has a token for sentry, and its metrics.
pub fn webhook(
    config: &Config,
    anchors: AnchorsRx,
    cluster: ClusterState,
) -> (Arc<Webhook>, Arc<runtime::metrics::Registry>) {
    let mut registry = runtime::metrics::Registry::default();
    let cluster = Cluster::new(watch::channel(Arc::new(cluster)).1);
    let metrics = Metrics::register(&mut registry);
    let server = ApiServer::new();
    server.serve("/apis/apps/v1", "replicasets");
    server.put("replicasets", "shop", "web", &json!({"metadata": {"uid": "u-1"}}));
    let access = ClusterAccess { cluster, owners: Owners::new(server.client(), 1024), notices: Notices::nowhere() };
    let mut webhook = Webhook::new(config, anchors, access, metrics);
    webhook.tokens = vec!["/proc/self/status".into()];
    (Arc::new(webhook), Arc::new(registry))
}

/// A pod that asks for a sidecar, with further annotations.
pub fn dapr_pod(annotations: &Value, spec: &Value) -> Value {
    let mut all = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "cart"});
    all.as_object_mut().unwrap().extend(annotations.as_object().unwrap().clone());
    json!({"metadata": {"annotations": all}, "spec": spec})
}

/// The names of containers or volumes.
pub fn names(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().map(|item| item["name"].as_str().unwrap()).collect()
}

pub fn context<'a>(
    installation: &'a Installation,
    allowed_users: &'a AllowedUsers,
    cluster: &'a ClusterState,
) -> ReviewContext<'a> {
    let (trust_anchors, token_volume) = (Some("PEM"), TokenVolume::Project);
    let (ownership, may_be_large) = (Ownership::Verified, true);
    ReviewContext { installation, allowed_users, trust_anchors, token_volume, cluster, ownership, may_be_large }
}

/// The review of `pod`, created by a ReplicaSet in the namespace `shop`.
pub fn reviewed(installation: &Installation, cluster: &ClusterState, pod: &Value) -> Reviewed {
    let user = "system:serviceaccount:kube-system:replicaset-controller";
    let request = json!({
        "kind": {"kind": "Pod"}, "namespace": "shop", "userInfo": {"username": user}, "object": pod,
    });
    let only_built_in = AllowedUsers::new(Vec::new());
    review(json!({"request": request}).to_string().as_bytes(), &context(installation, &only_built_in, cluster))
}

/// Like [`reviewed`], in a namespace with `components`.
pub fn answered(config: &Config, pod: &Value, components: &[ComponentResource]) -> Reviewed {
    let components = BTreeMap::from([("shop".to_owned(), components.to_vec())]);
    let cluster = ClusterState { mtls: Some(Mtls::On), components, ..ClusterState::default() };
    reviewed(&config.installation, &cluster, pod)
}

/// `pod` after the patch.
pub fn patched(pod: &Value, reviewed: &Reviewed) -> Value {
    let patch = serde_json::to_value(reviewed.answer.patch().unwrap()).unwrap();
    let patch: json_patch::Patch = serde_json::from_value(patch).unwrap();
    let mut pod = pod.clone();
    json_patch::patch(&mut pod, &patch).unwrap();
    pod
}

/// The default address of a client.
pub const API_SERVER: [u8; 4] = [10, 0, 0, 1];

/// Sends a request with JSON from `address` to the router.
pub async fn post(webhook: &Arc<Webhook>, path: &str, address: [u8; 4], body: String) -> Response {
    send(webhook, Request::post(path).header("content-type", "application/json").body(body.into()).unwrap(), address)
        .await
}

async fn send(webhook: &Arc<Webhook>, mut request: Request<Body>, address: [u8; 4]) -> Response {
    request.extensions_mut().insert(ConnectInfo(IpAddr::from(address)));
    router(Arc::clone(webhook)).oneshot(request).await.unwrap()
}

/// Returns status, content type and body.
pub async fn ask(
    webhook: &Arc<Webhook>,
    path: &str,
    content_type: &str,
    body: impl Into<Body>,
) -> (u16, String, Vec<u8>) {
    let request = Request::post(path).header("content-type", content_type).body(body.into()).unwrap();
    let (head, body) = send(webhook, request, API_SERVER).await.into_parts();
    let content_type = head.headers.get("content-type").map_or("", |value| value.to_str().unwrap()).to_owned();
    (head.status.as_u16(), content_type, to_bytes(body, usize::MAX).await.unwrap().to_vec())
}

/// Removes the patch from an AdmissionReview and decodes it.
pub fn take_patch(review: &mut Value) -> Option<Value> {
    use base64::Engine;
    let patch = review.get_mut("response")?.as_object_mut()?.shift_remove("patch")?;
    let json = base64::engine::general_purpose::STANDARD.decode(patch.as_str().unwrap()).unwrap();
    Some(serde_json::from_slice(&json).unwrap())
}
