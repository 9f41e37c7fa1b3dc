//! Calls an injector as the API server does: HTTP/1.1 over TLS, with one connection for each concurrent call. Some stay
//! open afterwards.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::{Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

use crate::object::Object;
use crate::server::Server;
use crate::{pods, tls};

/// Idle connections that the API server keeps open to a webhook.
const KEPT: usize = 25;
/// Part of an answer that adds a sidecar.
const PATCH: &[u8] = br#""patchType":"JSONPatch""#;
/// Size of a reviewed pod in bytes.
const POD: usize = 2 << 10;

/// Both injectors write their trust anchors into this configuration. It has no rules, so the API server itself sends no
/// reviews.
pub fn webhook_configuration() -> Object {
    let service = json!({"namespace": "dapr-system", "name": "dapr-sidecar-injector", "path": "/mutate"});
    let webhook = json!({
        "name": "sidecar-injector.dapr.io", "clientConfig": {"service": service}, "rules": [],
        "sideEffects": "None", "admissionReviewVersions": ["v1"],
    });
    let (version, kind) = ("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration");
    let metadata = json!({"name": "dapr-sidecar-injector"});
    Object {
        collection: format!("/apis/{version}/mutatingwebhookconfigurations"),
        json: json!({"apiVersion": version, "kind": kind, "metadata": metadata, "webhooks": [webhook]}),
    }
}

/// Returns the review that the API server sends when a ReplicaSet creates a pod.
pub fn review() -> Value {
    let kind = json!({"group": "", "version": "v1", "kind": "Pod"});
    let resource = json!({"group": "", "version": "v1", "resource": "pods"});
    let user = json!({
        "username": "system:serviceaccount:kube-system:replicaset-controller",
        "uid": "00000000-0000-4000-8000-000000000001",
        "groups": ["system:serviceaccounts", "system:serviceaccounts:kube-system", "system:authenticated"],
    });
    json!({
        "kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1",
        "request": {
            "uid": "00000000-0000-4000-8000-000000000002", "kind": kind, "resource": resource,
            "requestKind": kind, "requestResource": resource, "namespace": pods::namespace(0), "operation": "CREATE",
            "userInfo": user, "object": pods::manifest(0, POD), "oldObject": null, "dryRun": false,
            "options": {"kind": "CreateOptions", "apiVersion": "meta.k8s.io/v1"},
        },
    })
}

/// A client of one injector.
#[derive(Clone)]
pub struct Caller {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    uri: Uri,
}

impl Caller {
    pub fn new(server: &Server) -> Result<Self> {
        let tls = tls::api_server()?;
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let connector =
            HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1().wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new()).pool_max_idle_per_host(KEPT).build(connector);
        Ok(Self { client, uri: format!("https://{}/mutate?timeout=10s", server.address()).parse()? })
    }

    /// Sends a review. Fails if it gets no sidecar.
    pub async fn ask(self, review: Bytes) -> Result<()> {
        let request = Request::post(self.uri).header(header::CONTENT_TYPE, "application/json");
        let answer = self.client.request(request.body(Full::new(review))?).await.context("ask the injector")?;
        let status = answer.status();
        let body = answer.into_body().collect().await.context("read the injector's answer")?.to_bytes();
        let is_expected = body.windows(PATCH.len()).any(|part| part == PATCH);
        ensure!(status == StatusCode::OK && is_expected, "{status}: {}", String::from_utf8_lossy(&body));
        Ok(())
    }
}
