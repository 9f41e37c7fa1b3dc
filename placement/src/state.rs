//! Two HTTP routes on the health port. `/placement/state` lists the actor hosts of each namespace in upstream's JSON
//! format, and `/readyz` tells whether this replica reaches a Raft quorum.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use runtime::admin::paced;
use serde::Serialize;

use crate::raft::Replica;
use actor_placement::core::{Host, SidecarVersion};
use actor_placement::hub::{HubHandle, NamespaceSummary};

/// Protobuf number of the operation `REPORT`, which the JSON shows in the field `operation`.
const REPORT: u64 = 1;

/// Builds the routes. `/placement/state` is served only if `metadata` is true.
pub fn routes(hub: HubHandle, replica: Replica, metadata: bool) -> Router {
    let ready = Router::new().route("/readyz", get(readyz)).with_state(replica);
    if !metadata {
        return ready;
    }
    // Rate-limited, because each request makes placement's main task copy all hosts.
    ready.merge(paced(Router::new().route("/placement/state", get(state)).with_state(hub)))
}

async fn readyz(State(replica): State<Replica>) -> Response {
    let status = replica.node().status();
    let code = if status.quorum { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(status)).into_response()
}

async fn state(State(hub): State<HubHandle>) -> Response {
    Json(hub.summaries().await.as_deref().map(Tables::of)).into_response()
}

/// The JSON of `/placement/state`. This type and its parts omit zero and empty fields. They borrow names instead of
/// copying them, because a table may contain a million.
#[derive(Serialize)]
struct Tables<'a> {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tables: BTreeMap<&'a str, Table<'a>>,
}

#[derive(Serialize)]
struct Table<'a> {
    /// The hosts of the namespace, sorted by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hosts: Vec<Row<'a>>,
    #[serde(skip_serializing_if = "is_zero")]
    version: u64,
}

#[derive(Serialize)]
struct Row<'a> {
    #[serde(skip_serializing_if = "is_zero")]
    name: &'a str,
    #[serde(skip_serializing_if = "is_zero")]
    port: i64,
    #[serde(skip_serializing_if = "is_zero")]
    entities: &'a [Arc<str>],
    #[serde(skip_serializing_if = "is_zero")]
    id: &'a str,
    #[serde(skip_serializing_if = "is_zero")]
    api_level: u32,
    #[serde(skip_serializing_if = "is_zero")]
    namespace: &'a str,
    #[serde(skip_serializing_if = "is_zero")]
    operation: u64,
}

impl<'a> Tables<'a> {
    fn of(namespaces: &'a [NamespaceSummary]) -> Self {
        let table = |summary: &'a NamespaceSummary| {
            let namespace: &str = &summary.namespace;
            let mut hosts: Vec<_> =
                summary.hosts.iter().map(|(host, version)| Row::of(host, *version, namespace)).collect();
            hosts.sort_by_key(|row| row.name);
            (namespace, Table { hosts, version: summary.version })
        };
        Self { tables: namespaces.iter().map(table).collect() }
    }
}

impl<'a> Row<'a> {
    fn of(host: &'a Host, sidecar_version: Option<SidecarVersion>, namespace: &'a str) -> Self {
        let reports = !matches!(sidecar_version, Some(SidecarVersion::OpLess | SidecarVersion::V116));
        let Host { name, port, entities, id, api_level, .. } = host;
        let operation = if reports { REPORT } else { 0 };
        Self { name, port: *port, entities, id, api_level: *api_level, namespace, operation }
    }
}

fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use actor_placement::core::Protocol;

    use super::*;

    fn render(namespaces: &[NamespaceSummary]) -> String {
        serde_json::to_string(&Tables::of(namespaces)).unwrap()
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
            render(&[NamespaceSummary { namespace: "default".into(), version: 3, protocol: Protocol::Ring, hosts }]),
            r#"{"tables":{"default":{"hosts":[{"name":"10.244.0.5:50002","entities":["a","b"],"id":"app","api_level":20,"namespace":"default","operation":1}],"version":3}}}"#
        );
    }

    #[test]
    fn empty_fields_are_omitted() {
        assert_eq!(render(&[]), "{}");
        let summary = NamespaceSummary { namespace: "ns".into(), version: 0, protocol: Protocol::Ring, hosts: vec![] };
        assert_eq!(render(&[summary]), r#"{"tables":{"ns":{}}}"#);
    }
}
