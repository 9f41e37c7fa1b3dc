//! Hundreds of hostile connections must neither delay the API server's review nor fill the memory. The file has no
//! other test, because this one measures the memory of its process.
#![allow(clippy::unwrap_used, clippy::panic, reason = "helpers of tests")]

#[path = "integration/support/mod.rs"]
mod support;

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::json;
use testkit::process::memory_mib;
use testkit::tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::support::server::{DEADLINE, Server, head, read_answer, start};

/// The process holds both ends of each connection and may open 1024 files.
const CROWD: usize = 200;
/// Hostile clients connect from 127.0.0.2.
const HOSTILE: u8 = 2;
/// The API server connects from 127.0.0.3.
const API_SERVER: u8 = 3;
/// Well below the API server's timeout of 10 s, yet enough for a busy machine.
const PROMPT: Duration = Duration::from_secs(3);
/// The limit for the growth of the process, clients included. The hostile bodies add up to ten times as much.
const MEMORY_MIB: u64 = 64;

fn review(app_id: &str) -> String {
    let annotations = json!({"dapr.io/enabled": "true", "dapr.io/app-id": app_id});
    let pod = json!({"metadata": {"annotations": annotations}, "spec": {"containers": [{"name": "app"}]}});
    let user = json!({"username": "system:serviceaccount:kube-system:replicaset-controller"});
    let request = json!({"uid": "u", "kind": {"kind": "Pod"}, "namespace": "shop", "userInfo": user, "object": pod});
    json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request}).to_string()
}

/// A review of 3 MiB with a million empty values, among which the injector looks for the controller of the pod.
fn swollen_review() -> String {
    let metadata = json!({"annotations": {"dapr.io/enabled": "yes"}, "ownerReferences": "<owners>"});
    let user = json!({"groups": "<groups>"});
    let request = json!({"kind": {"kind": "Pod"}, "userInfo": user, "object": {"metadata": metadata}});
    let list = |item: &str| format!("[{}{item}]", format!("{item},").repeat(1 << 19));
    let review = json!({"request": request}).to_string();
    review.replace("\"<owners>\"", &list("{}")).replace("\"<groups>\"", &list("\"\""))
}

fn request(body: &str) -> String {
    head(body.len()) + body
}

/// Opens connections that send `sent` and wait for an answer. The receiver yields the length of each answer.
async fn crowd(server: &Arc<Server>, sent: String) -> (JoinSet<()>, mpsc::UnboundedReceiver<usize>) {
    let (connected, mut connected_rx) = mpsc::unbounded_channel();
    let (answered, answered_rx) = mpsc::unbounded_channel();
    let sent = Arc::new(sent);
    let mut crowd = JoinSet::new();
    for _ in 0..CROWD {
        let (server, sent, connected, answered) = (server.clone(), sent.clone(), connected.clone(), answered.clone());
        crowd.spawn(async move {
            let connection = server.client.connect_from(HOSTILE).await;
            connected.send(()).unwrap();
            // A connection that is closed in favour of others gets no answer.
            if let Ok(mut stream) = connection
                && stream.write_all(sent.as_bytes()).await.is_ok()
                && let Some(length) = answer_length(&mut stream).await
            {
                let _measured = answered.send(length);
            }
        });
    }
    for _ in 0..CROWD {
        timeout(DEADLINE, connected_rx.recv()).await.expect("a connection or its refusal").unwrap();
    }
    (crowd, answered_rx)
}

async fn answer_length(stream: &mut Stream) -> Option<usize> {
    let (mut length, mut part) = (0, [0; 4096]);
    loop {
        let read = stream.read(&mut part).await.ok().filter(|read| *read > 0)?;
        length += read;
        if part[..read].ends_with(b"}") || part[..read].ends_with(b"\n") {
            return Some(length);
        }
    }
}

async fn assert_prompt(server: &Server, case: &str) {
    let begun = Instant::now();
    let mut stream = server.client.connect_from(API_SERVER).await.unwrap();
    stream.write_all(request(&review("web")).as_bytes()).await.unwrap();
    let answer = read_answer(&mut stream).await;
    assert!(answer.contains(r#""allowed":true"#) && answer.contains("JSONPatch"), "{case}: {answer}");
    assert!(begun.elapsed() < PROMPT, "{case}: {:?}", begun.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_connections_neither_delay_a_review_nor_fill_the_memory() {
    let server = Arc::new(start().await);
    assert_prompt(&server, "alone").await;
    let before = memory_mib("self", "VmRSS");
    for (case, sent) in [
        ("silent connections", String::new()),
        ("half a head", "POST /mut".to_owned()),
        ("half a body", head(1 << 20) + "{"),
    ] {
        let _crowd = crowd(&server, sent).await;
        assert_prompt(&server, case).await;
    }
    let mut stream = server.client.connect_from(HOSTILE).await.unwrap();
    stream.write_all(request(&swollen_review()).as_bytes()).await.unwrap();
    assert!(read_answer(&mut stream).await.contains(r#""allowed":true"#));
    // The last byte of each body is missing, so that the server holds the rest until the time limit.
    let mut large = request(&review(&"A".repeat(3 << 20)));
    large.pop();
    let (_crowd, mut refusals) = crowd(&server, large).await;
    assert_prompt(&server, "3 MiB").await;
    let length = timeout(2 * DEADLINE, refusals.recv()).await.expect("a refusal in time").unwrap();
    assert!(length < 1024, "{length} bytes");
    assert_prompt(&server, "3 MiB, refused").await;
    let grown = memory_mib("self", "VmHWM").saturating_sub(before);
    assert!(grown < MEMORY_MIB, "{grown} MiB");
}
