//! The routes `/placement/state` and `/readyz`. The state has upstream's JSON.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde_json::{Map, Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::raft::Replica;
use actor_placement::core::{Host, SidecarVersion};
use actor_placement::hub::{HubHandle, NamespaceSummary};

/// Number of REPORT in the protocol.
const REPORT: u64 = 1;
/// The hub has this many times as long for its other work as it spends on the state.
const PAUSE: u32 = 9;

/// Answers one request at a time, with pauses. Any pod can send requests, and the hub copies all hosts for each.
struct Throttle {
    /// When the next request may be answered.
    next: Mutex<Instant>,
}

impl Throttle {
    fn new() -> Self {
        Self { next: Mutex::new(Instant::now()) }
    }

    async fn run<T>(&self, answer: impl Future<Output = T>) -> T {
        let mut next = self.next.lock().await;
        tokio::time::sleep_until(*next).await;
        let began = Instant::now();
        let answer = answer.await;
        *next = Instant::now() + began.elapsed() * PAUSE;
        answer
    }
}

/// `metadata`: whether to serve `/placement/state`.
pub fn routes(hub: HubHandle, replica: Replica, metadata: bool) -> Router {
    let ready = Router::new().route("/readyz", get(readyz)).with_state(replica);
    if !metadata {
        return ready;
    }
    ready.merge(Router::new().route("/placement/state", get(state)).with_state((hub, Arc::new(Throttle::new()))))
}

async fn readyz(State(replica): State<Replica>) -> Response {
    let status = replica.node().status();
    let code = if status.quorum { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(status)).into_response()
}

async fn state(State((hub, throttle)): State<(HubHandle, Arc<Throttle>)>) -> Response {
    let body = throttle.run(hub.summaries()).await.map_or(Value::Null, |namespaces| render(&namespaces));
    ([(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

/// Omits zero and empty fields. Hosts and namespaces are sorted by name.
fn render(namespaces: &[NamespaceSummary]) -> Value {
    let tables: Map<String, Value> = namespaces.iter().map(|n| (n.namespace.to_string(), namespace(n))).collect();
    if tables.is_empty() { json!({}) } else { json!({ "tables": tables }) }
}

fn namespace(summary: &NamespaceSummary) -> Value {
    let mut hosts = summary.hosts.clone();
    hosts.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
    let hosts: Vec<_> = hosts.iter().map(|(h, version)| host(h, *version, &summary.namespace)).collect();
    let fields = [("hosts", Value::from(hosts)), ("version", summary.version.into())];
    Value::Object(fields.into_iter().filter(|(_, v)| !is_zero(v)).map(|(k, v)| (k.to_owned(), v)).collect())
}

fn host(host: &Host, sidecar_version: Option<SidecarVersion>, namespace: &str) -> Value {
    let reports = !matches!(sidecar_version, Some(SidecarVersion::OpLess | SidecarVersion::V116));
    let entities: Vec<Value> = host.entities.iter().map(|e| Value::from(&**e)).collect();
    let fields = [
        ("name", Value::from(&*host.name)),
        ("port", host.port.into()),
        ("entities", entities.into()),
        ("id", (&*host.id).into()),
        ("api_level", host.api_level.into()),
        ("namespace", namespace.into()),
        ("operation", (if reports { REPORT } else { 0 }).into()),
    ];
    Value::Object(fields.into_iter().filter(|(_, v)| !is_zero(v)).map(|(k, v)| (k.to_owned(), v)).collect())
}

fn is_zero(value: &Value) -> bool {
    value.as_i64() == Some(0) || value.as_str() == Some("") || value.as_array().is_some_and(Vec::is_empty)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use actor_placement::core::Protocol;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_hub_spends_a_tenth_of_its_time_on_the_state_at_most() {
        let (throttle, began, each) = (Throttle::new(), Instant::now(), Duration::from_millis(10));
        let ask = || throttle.run(async { tokio::time::sleep(each).await });
        tokio::join!(ask(), ask(), ask());
        assert!(began.elapsed() >= each * 21, "{:?}", began.elapsed());
    }

    #[test]
    fn the_state_has_upstreams_shape() {
        let host = Host {
            name: "10.244.0.5:50002".into(),
            id: "app".into(),
            port: 0,
            api_level: 20,
            leased: false,
            entities: vec!["a".into(), "b".into()],
        };
        let hosts = vec![(host, Some(SidecarVersion::V118))];
        assert_eq!(
            render(&[NamespaceSummary { namespace: "default".into(), version: 3, protocol: Protocol::Ring, hosts }])
                .to_string(),
            r#"{"tables":{"default":{"hosts":[{"name":"10.244.0.5:50002","entities":["a","b"],"id":"app","api_level":20,"namespace":"default","operation":1}],"version":3}}}"#
        );
    }

    #[test]
    fn empty_fields_are_omitted() {
        assert_eq!(render(&[]).to_string(), "{}");
        let summary = NamespaceSummary { namespace: "ns".into(), version: 0, protocol: Protocol::Ring, hosts: vec![] };
        assert_eq!(render(&[summary]).to_string(), r#"{"tables":{"ns":{}}}"#);
    }
}
