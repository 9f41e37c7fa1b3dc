//! Serves `/readyz`, which answers 200 if there is a leader with a quorum and the migration of upstream's jobs has
//! ended. Its JSON body describes the replica's state.
//!
//! Kubernetes does not probe `/readyz`. The pod's readiness probe is `/healthz?certificate&member` (see
//! `raft::Node::is_ready`), which can pass without a leader, because electing one may need the next step of a rolling
//! update.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde::Serialize;

use crate::core::Room;
use crate::replica::Replica;
use crate::storage::limits::Limits;

#[derive(Serialize)]
struct Readiness {
    #[serde(flatten)]
    status: raft::Status,
    /// Whether the jobs of upstream's scheduler were migrated, if there were any.
    complete: bool,
    /// Number of upstream's jobs that the migration skipped as unusable.
    omitted: u64,
    /// Format of the store.
    format: u32,
    health: &'static str,
    /// Why the store of this replica needs a repair.
    damage: Option<String>,
    room: Room,
    /// Whether this replica stays out of elections, because it dropped an incomplete write at the end of its log.
    abstains: bool,
}

pub fn routes(replica: Replica, limits: Limits) -> Router {
    Router::new().route("/readyz", get(readyz)).with_state((replica, limits))
}

async fn readyz(State((replica, limits)): State<(Replica, Limits)>) -> Response {
    let (complete, omitted) = replica.machine.with(|state| (state.is_complete(), state.omitted()));
    let (status, format, damage) = (replica.node.status(), replica.node.format(), replica.faults.damage());
    let (room, abstains) = (limits.space().room(), status.abstains);
    let readiness =
        Readiness { status, complete, omitted, format, health: replica.node.health().name(), damage, room, abstains };
    let is_ready = readiness.status.quorum && readiness.complete;
    let code = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(readiness)).into_response()
}
