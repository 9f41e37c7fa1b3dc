//! The webhooks over real TLS, as the API server calls them.

use std::time::Duration;

use operator::core::api_kind::ApiKind;
use operator::metrics::Metrics;
use operator::resource_store::ResourceStore;
use operator::webhook::advice::Advisor;
use operator::webhook::metrics::WebhookMetrics;
use operator::webhook::serve;
use prometheus_client::registry::Registry;
use runtime::CancellationToken;
use serde_json::{Value, json};
use testkit::api_server::ApiServer;
use testkit::tls::WebhookClient;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(20);

struct Rig {
    client: WebhookClient,
    registry: Registry,
    _task: JoinSet<()>,
}

impl Rig {
    async fn start() -> Self {
        let (client, listener, tls) = WebhookClient::new().await;
        let (mut registry, metrics) = (Registry::default(), WebhookMetrics::default());
        metrics.register(&mut registry);
        let mut task = JoinSet::new();
        let (cluster, (store, _reports)) = (ApiServer::new(), ResourceStore::new(Metrics::default()));
        cluster.serve("/api/v1", "secrets");
        cluster.put("secrets", "shop", "present", &json!({}));
        store.reset(ApiKind::Component, Vec::new());
        let advisor = Advisor::new(cluster.client(), store, watch::channel(Some("token".to_owned())).1);
        let serving = serve(listener, tls, metrics, advisor, CancellationToken::new());
        task.spawn(async move { serving.await.unwrap() });
        Self { client, registry, _task: task }
    }

    /// Sends a request on a new connection. Returns the status line and the body.
    async fn send(&self, method: &str, path: &str, body: &[u8]) -> (String, String) {
        let mut stream = self.client.connect_from(1).await.unwrap();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: webhook\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
        let mut answer = Vec::new();
        timeout(DEADLINE, stream.read_to_end(&mut answer)).await.expect("an answer in time").unwrap();
        let answer = String::from_utf8(answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.lines().next().unwrap().to_owned(), body.to_owned())
    }
}

fn review(padding: usize) -> String {
    json!({
        "kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1",
        "request": { "uid": "u", "desiredAPIVersion": "dapr.io/v1alpha1", "objects": [{
            "apiVersion": "dapr.io/v2alpha1", "kind": "Subscription",
            "metadata": { "name": "s", "namespace": "n", "uid": "7" },
            "spec": { "pubsubname": "p", "topic": "t", "routes": { "rules": [
                { "match": "x".repeat(padding), "path": "/r" },
            ] } },
        }] },
    })
    .to_string()
}

#[tokio::test]
async fn small_and_large_reviews_are_converted() {
    let rig = Rig::start().await;
    for (padding, form) in [(10, None), (2 << 20, Some("not carried"))] {
        let (status, body) = rig.send("POST", "/convert", review(padding).as_bytes()).await;
        assert_eq!(status, "HTTP/1.1 200 OK");
        let review: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(review["response"]["result"]["status"], "Success");
        let object = &review["response"]["convertedObjects"][0];
        assert_eq!(object["apiVersion"], "dapr.io/v1alpha1");
        let found = object["metadata"]["annotations"]["dapr.io/v2alpha1-form"].as_str().unwrap();
        assert!(form.is_none_or(|form| form == found), "{found}");
    }
    let text = runtime::metrics::exposition(&rig.registry).unwrap();
    assert!(text.contains("dapr_operator_conversion_troubles_total{problem=\"form_not_carried\"} 1"), "{text}");
}

#[tokio::test]
async fn a_request_without_a_review_gets_an_http_error() {
    let rig = Rig::start().await;
    for (method, path, body, status) in [
        ("POST", "/convert", &b"nonsense"[..], "HTTP/1.1 400 Bad Request"),
        ("POST", "/convert", &b"\xff"[..], "HTTP/1.1 400 Bad Request"),
        ("GET", "/convert", b"", "HTTP/1.1 405 Method Not Allowed"),
        ("POST", "/other", b"", "HTTP/1.1 404 Not Found"),
    ] {
        assert_eq!(rig.send(method, path, body).await.0, status);
    }
}

#[tokio::test]
async fn only_a_review_with_the_token_learns_which_secrets_are_missing() {
    let rig = Rig::start().await;
    let settings =
        ["present", "absent"].map(|name| json!({ "name": name, "secretKeyRef": { "name": name, "key": "k" } }));
    let object = json!({ "apiVersion": "dapr.io/v1alpha1", "kind": "Component", "spec": { "metadata": settings } });
    let review = json!({ "request": { "uid": "u", "namespace": "shop", "object": object } }).to_string();
    let answer: Value = serde_json::from_str(&rig.send("POST", "/secrets/token", review.as_bytes()).await.1).unwrap();
    let [warning] = &answer["response"]["warnings"].as_array().unwrap()[..] else { panic!("{answer}") };
    assert!(warning.as_str().unwrap().contains("no Secret \"absent\" in namespace \"shop\" yet; unless"), "{warning}");
    assert_eq!((&answer["response"]["uid"], &answer["response"]["allowed"]), (&json!("u"), &json!(true)));
    for path in ["/secrets/tokem", "/secrets/toke", "/secrets/", "/secrets", "/references/x"] {
        assert_eq!(rig.send("POST", path, b"").await.0, "HTTP/1.1 404 Not Found", "{path}");
    }
}
