//! The webhook with its HTTPS server, and clients.

use std::sync::Arc;
use std::time::Duration;

use injector::core::ClusterState;
use injector::webhook::server as server_of;
use runtime::CancellationToken;
use runtime::metrics::Registry;
use testkit::ca::TestCa;
use testkit::tls::{Stream, WebhookClient};
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;

use crate::support::{anchors, chart_env, config, webhook};

pub const DEADLINE: Duration = Duration::from_secs(10);

pub struct Server {
    pub client: WebhookClient,
    pub stop: CancellationToken,
    pub registry: Arc<Registry>,
    pub task: JoinSet<()>,
}

pub async fn start() -> Server {
    let (client, listener, tls) = WebhookClient::new().await;
    let config = config(&chart_env(), &[]).unwrap();
    let (webhook, registry) = webhook(&config, anchors(&TestCa::new().root_pem()), ClusterState::default());
    let stop = CancellationToken::new();
    let mut task = JoinSet::new();
    task.spawn(server_of(webhook, 1024).serve(listener, Some(tls), stop.clone().cancelled_owned()));
    Server { client, stop, registry, task }
}

impl Server {
    pub async fn connect(&self) -> Stream {
        self.client.connect_from(1).await.unwrap()
    }

    pub async fn ended(&mut self) {
        tokio::time::timeout(DEADLINE, self.task.join_next()).await.unwrap().unwrap().unwrap();
    }
}

/// The head of a request whose body has `length` bytes.
pub fn head(length: usize) -> String {
    format!(
        "POST /mutate?timeout=10s HTTP/1.1\r\nHost: webhook\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n"
    )
}

/// Reads a response whose body is JSON, or panics with what arrived.
pub async fn read_answer(stream: &mut Stream) -> String {
    let mut text = Vec::new();
    let mut part = [0; 4096];
    while !text.ends_with(b"}") {
        match tokio::time::timeout(DEADLINE, stream.read(&mut part)).await.unwrap() {
            Ok(0) => break,
            Ok(length) => text.extend_from_slice(&part[..length]),
            Err(error) => panic!("{error}, after {:?}", String::from_utf8_lossy(&text)),
        }
    }
    String::from_utf8(text).unwrap()
}
