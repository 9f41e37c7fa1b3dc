//! The most costly reviews within the limits, alone and many at once, must fit into the memory limit of
//! `charts/dapr/examples/strict-values.yaml`, and must not occupy the threads that serve. The file has no other test,
//! because this one measures the memory of its process. `--nocapture` shows the measurements.
#![allow(clippy::unwrap_used, clippy::panic, reason = "helpers of tests")]

#[path = "integration/support/mod.rs"]
mod support;

use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use axum::response::Response;
use injector::core::ClusterState;
use injector::core::defaults::NamespaceDefaults;
use injector::webhook::Webhook;
use serde_json::{Value, json};
use testkit::ca::TestCa;
use testkit::clock::ThreadTime;
use testkit::process::memory_mib;
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use crate::support::{API_SERVER, anchors, chart_env, config, dapr_pod, post, webhook};

const MUTATE: &str = "/mutate?timeout=5s";
/// The server's limits for connections, and for the bytes of all requests.
const CONNECTIONS: usize = 1024;
const BODIES: usize = 24 << 20;
/// The largest request, and the largest annotation, with room for the other fields.
const BODY: usize = (8 << 20) - 1024;
const ANNOTATION: usize = 255 << 10;
/// Memory of the connections, which this test lacks.
const CONNECTIONS_MIB: u64 = 32;
/// A request may occupy a serving thread for as long as this many ordinary ones, and one more for each KiB.
const ORDINARY_REVIEWS: usize = 100;

fn request(namespace: &str, object: &Value) -> String {
    let user = json!({"groups": ["system:masters"]});
    json!({"request": {"kind": {"kind": "Pod"}, "namespace": namespace, "userInfo": user, "object": object}})
        .to_string()
}

/// A pod whose containers are all named `a`.
fn pod(containers: usize, annotations: &Value) -> Value {
    dapr_pod(annotations, &json!({"containers": vec![json!({"name": "a"}); containers]}))
}

fn list(entry: &str, bytes: usize) -> String {
    entry.repeat(bytes / entry.len())
}

/// Short requests that ask for long answers. The first two need most memory in a crowd.
fn amplified() -> Vec<(&'static str, String)> {
    let sockets = |path: String| json!({"dapr.io/unix-domain-socket-path": path});
    let folder = json!({"dapr.io/pluggable-components": "a", "dapr.io/pluggable-components-sockets-folder": "/".repeat(50 << 10)});
    vec![
        ("the largest ordinary patch", request("shop", &pod(17, &sockets("/".repeat(1 << 10))))),
        ("a path of 3 KiB in 1,000 containers", request("shop", &pod(1000, &sockets("/".repeat(3 << 10))))),
        ("a path of control characters", request("shop", &pod(1000, &sockets("\u{1}".repeat(3 << 10))))),
        ("the longest path in 1,000 containers", request("shop", &pod(1000, &sockets("/".repeat(ANNOTATION))))),
        ("a long folder in 1,000 components", request("shop", &pod(1000, &folder))),
        ("1,000 containers", request("shop", &pod(1000, &json!({})))),
        ("variables from a default", request("defaults", &pod(1, &json!({})))),
        ("30,000 variables", request("shop", &pod(1, &json!({"dapr.io/env-from-secret": "A=b,".repeat(30_000)})))),
    ]
}

/// Requests that are costly to read.
fn long() -> Vec<(&'static str, String)> {
    let with = |annotations: Value, spec: Value| request("shop", &dapr_pod(&annotations, &spec));
    let typos: serde_json::Map<_, _> =
        (0..32).map(|n| (format!("dapr.io/sidecar-liveness-probe-period-{n:07}"), json!(""))).collect();
    // As text, because parsed values would take more memory than the injector does.
    let filled = |spec: Value, item: &str| with(json!({}), spec).replace("\"<items>\"", &vec![item; 49_000].join(","));
    vec![
        ("most variables", with(json!({"dapr.io/env": list("A=,", ANNOTATION)}), json!({}))),
        ("most mounts", with(json!({"dapr.io/volume-mounts": list(":,", ANNOTATION)}), json!({"volumes": [{}]}))),
        ("the longest quantity", with(json!({"dapr.io/sidecar-cpu-limit": "9".repeat(ANNOTATION)}), json!({}))),
        ("misspelt annotations", with(typos.into(), json!({}))),
        ("most tolerations", filled(json!({"tolerations": ["<items>"]}), "{}")),
        ("most ports", filled(json!({"containers": [{"ports": ["<items>"]}]}), r#"{"containerPort":1}"#)),
        ("the longest label", request("shop", &pod(1, &json!({}))).replace("\"annotations\"", &label())),
        ("the longest namespace", request(&"n".repeat(BODY), &pod(1, &json!({})))),
        ("the longest uid", format!(r#"{{"request": {{"uid": "{}"}}}}"#, "u".repeat(BODY))),
    ]
}

fn label() -> String {
    format!(r#""labels": {{"a": "{}"}}, "annotations""#, "x".repeat(BODY))
}

fn injector() -> Arc<Webhook> {
    let namespace = json!({"metadata": {"annotations": {"dapr.io/env-from-secret": list("A=b,", 16_000) + "A=b"}}});
    let namespaces = Some([("defaults".to_owned(), NamespaceDefaults::of(&namespace).unwrap())].into());
    let cluster = ClusterState { namespaces, ..ClusterState::default() };
    webhook(&config(&chart_env(), &[]).unwrap(), anchors(&TestCa::new().root_pem()), cluster).0
}

fn limit_mib() -> u64 {
    let values = include_str!("../../charts/dapr/examples/strict-values.yaml");
    let values: Value = serde_yaml::from_str(values).unwrap();
    let limit = values["dapr_sidecar_injector"]["resources"]["limits"]["memory"].as_str().unwrap();
    limit.trim_end_matches("Mi").parse().unwrap()
}

/// The CPU time of the serving thread, and the answer.
async fn alone(webhook: &Arc<Webhook>, path: &str, body: String) -> (Duration, bytes::Bytes) {
    let begun = ThreadTime::now();
    let answer = post(webhook, path, API_SERVER, body).await;
    (begun.elapsed(), to_bytes(answer.into_body(), usize::MAX).await.unwrap())
}

/// As many requests as the server takes at once, from eight addresses that do not read their answers.
async fn crowd(webhook: &Arc<Webhook>, body: &str) -> Vec<Response> {
    let mut clients = JoinSet::new();
    for address in (1..=8).cycle().take(CONNECTIONS.min(BODIES / body.len())) {
        let (webhook, body) = (Arc::clone(webhook), body.to_owned());
        clients.spawn(async move { post(&webhook, MUTATE, [10, 0, 7, address], body).await });
    }
    clients.join_all().await
}

#[test]
fn the_most_costly_reviews_fit_into_the_limits_of_the_strict_example() {
    let one_thread = Builder::new_current_thread().enable_all().build().unwrap();
    let (webhook, amplified, long) = (one_thread.block_on(async { injector() }), amplified(), long());
    let peak = || memory_mib("self", "VmHWM");
    let assert_fits = |case: &str| assert!(peak() + CONNECTIONS_MIB < limit_mib(), "{case}: {} MiB", peak());

    one_thread.block_on(async {
        let mut ordinary = Duration::MAX;
        for _ in 0..10 {
            ordinary = ordinary.min(alone(&webhook, MUTATE, request("shop", &pod(1, &json!({})))).await.0);
        }
        println!("an ordinary review: {ordinary:?}");
        for (case, body) in amplified.iter().chain(&long) {
            let (time, answer) = alone(&webhook, MUTATE, body.clone()).await;
            println!("{case}: {} bytes, {} in the answer, {time:?}, {} MiB so far", body.len(), answer.len(), peak());
            assert_fits(case);
            let max = ordinary * u32::try_from(ORDINARY_REVIEWS + (body.len() >> 10)).unwrap();
            assert!(time < max, "{case}: {time:?} instead of at most {max:?}");
        }
        for (case, body) in &amplified {
            alone(&webhook, "/advise", body.replace(r#""object":{"#, r#""object":{"kind":"Pod","#)).await;
            assert_fits(&format!("advice about {case}"));
        }
    });

    Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap().block_on(async {
        for (case, body) in amplified.iter().chain(&long).take(testkit::few_or_all(2, usize::MAX)) {
            let answers = crowd(&webhook, body).await;
            println!("{case}, {} at once: {} MiB so far", answers.len(), peak());
            assert_fits(case);
            let (_, answer) = alone(&webhook, MUTATE, request("shop", &pod(3, &json!({})))).await;
            assert!(String::from_utf8_lossy(&answer).contains("JSONPatch"), "{case}: {answer:?}");
        }
    });
}
