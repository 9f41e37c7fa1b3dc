//! An API server on loopback that has given objects, and forwards ports to fixed pages of pods.

use std::collections::HashMap;
use std::process::Command;
use std::sync::{Arc, Mutex};

use axum::body::to_bytes;
use axum::extract::{Query, Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use futures::{SinkExt as _, StreamExt as _};
use http::{Method, StatusCode, header};
use hyper_util::rt::TokioIo;
use rules::Kind;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::{self, Message};

pub type OnWrite = Box<dyn Fn(&str, Value, &mut Vec<Value>) -> Value + Send + Sync>;

#[derive(Default)]
pub struct World {
    pub objects: Vec<Value>,
    /// By `POD:PORT/PATH?QUERY`. A request for another page ends the connection.
    pub pages: HashMap<String, Value>,
    /// For a port of any pod, the port on loopback of a server that gets its connections.
    pub servers: HashMap<u16, u16>,
    /// By pod. The others have an empty one.
    pub logs: HashMap<String, String>,
    /// Method, path and authorization of each request.
    pub asked: Arc<Mutex<Vec<String>>>,
    /// Requests whose path contains one of these are refused.
    pub forbidden: Vec<&'static str>,
    /// Requests whose path contains one of these are never answered.
    pub hanging: Vec<&'static str>,
    /// Pods without Dapr, which the list of all pods has before the others.
    pub other_pods: usize,
    /// Answers a POST or a PATCH, given its path with the query, and its body. It may change the objects.
    pub on_write: Option<OnWrite>,
}

/// The world, and its objects as the writes have left them.
type Shared = (Arc<World>, Arc<Mutex<Vec<Value>>>);

pub struct ApiServer {
    pub url: String,
    pub kubeconfig: NamedTempFile,
    _runtime: Runtime,
}

/// The context has the namespace `shop`.
pub fn kubeconfig(server: &str, user: &Value) -> NamedTempFile {
    let content = json!({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "shop"}}],
        "clusters": [{"name": "test", "cluster": {"server": server}}],
        "users": [{"name": "test", "user": user}],
    });
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, content.to_string()).unwrap();
    file
}

impl ApiServer {
    pub fn start(mut world: World) -> Self {
        let objects = Arc::new(Mutex::new(std::mem::take(&mut world.objects)));
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let kubeconfig = kubeconfig(&url, &json!({}));
        let router = Router::new().fallback(answer).with_state((Arc::new(world), objects));
        runtime.spawn(async { axum::serve(listener, router).await });
        Self { url, kubeconfig, _runtime: runtime }
    }

    /// `arguments` are separated by spaces.
    pub fn dapr(&self, arguments: &str) -> Command {
        let mut command = crate::dapr();
        command.args(arguments.split(' ')).env("KUBECONFIG", self.kubeconfig.path());
        command.env("DAPR_NAMESPACE", "dapr-system");
        command
    }
}

fn failure(code: StatusCode, message: &str) -> Response {
    (code, Json(json!({"kind": "Status", "status": "Failure", "code": code.as_u16(), "message": message})))
        .into_response()
}

async fn answer(
    State((world, objects)): State<Shared>,
    query: Query<HashMap<String, String>>,
    request: Request,
) -> Response {
    let path = request.uri().path().to_owned();
    let authorization = request.headers().get(header::AUTHORIZATION).map_or("", |value| value.to_str().unwrap());
    world.asked.lock().unwrap().push(format!("{} {path} {authorization}", request.method()));
    if world.hanging.iter().any(|part| path.contains(part)) {
        return std::future::pending().await;
    }
    let parts: Vec<_> = path.split('/').skip(if path.starts_with("/apis/") { 4 } else { 3 }).collect();
    let (namespace, plural, rest) = match parts.as_slice() {
        [] => return Json(json!({"gitVersion": "v1.34.3"})).into_response(),
        ["namespaces", namespace, plural, rest @ ..] => (Some(*namespace), *plural, rest),
        [plural, rest @ ..] => (None, *plural, rest),
    };
    if world.forbidden.iter().any(|part| path.contains(part)) {
        let group = path.strip_prefix("/apis/").and_then(|rest| rest.split('/').next()).unwrap_or_default();
        let message = format!("User \"test\" cannot list resource \"{plural}\" in API group \"{group}\"");
        return failure(StatusCode::FORBIDDEN, &message);
    }
    if let Some(write) = world.on_write.as_ref().filter(|_| request.method() != Method::GET) {
        let uri = request.uri().to_string();
        let body = serde_json::from_slice(&to_bytes(request.into_body(), usize::MAX).await.unwrap()).unwrap();
        return Json(write(&uri, body, &mut objects.lock().unwrap())).into_response();
    }
    let given = query.get("continue").map_or(Some(0), |token| token.strip_prefix("other-")?.parse().ok());
    if let Some(given) = given.filter(|given| path == "/api/v1/pods" && *given < world.other_pods) {
        return other_pods(given..given + query["limit"].parse::<usize>().unwrap()).await;
    }
    let objects = objects.lock().unwrap();
    let kind =
        Kind::all().find(|kind| kind.plural() == plural).map_or(plural.trim_end_matches('s'), |kind| kind.name());
    let label = query.get("labelSelector").and_then(|selector| selector.strip_prefix("app="));
    let mut objects = objects.iter().filter(|object| {
        object["kind"].as_str().unwrap().eq_ignore_ascii_case(kind)
            && namespace.is_none_or(|namespace| object["metadata"]["namespace"] == namespace)
            && label.is_none_or(|label| object["metadata"]["labels"]["app"] == label)
    });
    match rest {
        [] => {
            let number = |name: &str| query.get(name).and_then(|number| number.parse::<usize>().ok());
            let (first, limit) = (number("continue").unwrap_or(0), number("limit").unwrap_or(usize::MAX));
            let items: Vec<_> = objects.skip(first).take(limit).collect();
            let next = (items.len() == limit).then(|| (first + limit).to_string());
            Json(json!({"metadata": {"continue": next}, "items": items})).into_response()
        }
        [pod, "portforward"] => forward(world.clone(), (*pod).to_owned(), query["ports"].parse().unwrap(), request),
        [pod, "log"] => world.logs.get(*pod).cloned().unwrap_or_default().into_response(),
        [name, ..] => match objects.find(|object| object["metadata"]["name"] == *name) {
            Some(object) => Json(object).into_response(),
            None => failure(StatusCode::NOT_FOUND, "not found"),
        },
    }
}

/// A page of pods of 4 KiB. It takes as long as with a fast API server.
async fn other_pods(numbers: std::ops::Range<usize>) -> Response {
    tokio::time::sleep(std::time::Duration::from_millis(30)).await;
    let (next, filling) = (numbers.end, "x".repeat(4 << 10));
    let spec = format!(r#""spec":{{"containers":[{{"name":"app","args":["{filling}"]}}]}}"#);
    let pods = numbers.map(|number| format!(r#"{{"metadata":{{"namespace":"other","name":"pod-{number}"}},{spec}}}"#));
    format!(r#"{{"metadata":{{"continue":"other-{next}"}},"items":[{}]}}"#, pods.collect::<Vec<_>>().join(","))
        .into_response()
}

/// Each message begins with its channel: 0 for data, 1 for errors. The first one of a channel names the port.
#[expect(clippy::disallowed_methods, reason = "the task ends with the runtime of the mock")]
fn forward(world: Arc<World>, pod: String, port: u16, request: Request) -> Response {
    let accept = derive_accept_key(request.headers()[header::SEC_WEBSOCKET_KEY].as_bytes());
    tokio::spawn(async move {
        let stream = TokioIo::new(hyper::upgrade::on(request).await.map_err(std::io::Error::other)?);
        let mut socket = WebSocketStream::from_raw_socket(stream, Role::Server, None).await;
        for channel in [0, 1] {
            socket.send(Message::binary([&[channel][..], &port.to_le_bytes()].concat())).await?;
        }
        if let Some(server) = world.servers.get(&port) {
            let (mut server, mut buffer) = (TcpStream::connect(("127.0.0.1", *server)).await?, vec![0; 1 << 16]);
            loop {
                tokio::select! {
                    sent = socket.next() => match sent.transpose()? {
                        Some(Message::Binary(data)) => server.write_all(&data[1..]).await?,
                        _ => return Ok(()),
                    },
                    length = server.read(&mut buffer[1..]) => match length? {
                        0 => return Ok(()),
                        length => socket.send(Message::binary(buffer[..=length].to_vec())).await?,
                    },
                }
            }
        }
        let asked = socket.next().await.transpose()?.map(Message::into_data).unwrap_or_default();
        let page = format!("{pod}:{port}{}", String::from_utf8_lossy(&asked).split(' ').nth(1).unwrap_or_default());
        if let Some(body) = world.pages.get(&page).map(Value::to_string) {
            let response = format!("\0HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            socket.send(Message::binary(response)).await?;
        }
        socket.close(None).await?;
        while socket.next().await.transpose()?.is_some() {}
        Ok::<_, tungstenite::Error>(())
    });
    let headers = [
        (header::UPGRADE, "websocket"),
        (header::CONNECTION, "Upgrade"),
        (header::SEC_WEBSOCKET_PROTOCOL, "v4.channel.k8s.io"),
        (header::SEC_WEBSOCKET_ACCEPT, &accept),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}
