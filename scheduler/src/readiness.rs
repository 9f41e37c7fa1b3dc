//! `/readyz`: whether there is a leader with a majority, and it has all jobs.
//!
//! `/healthz` only shows that the process runs. The readiness probe of the pod is `/healthz?member`, which is also 200
//! if there is no leader: Kubernetes would otherwise not continue the update of the StatefulSet.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde::Serialize;

use crate::replica::Replica;

#[derive(Serialize)]
struct Readiness {
    #[serde(flatten)]
    status: raft::Status,
    /// Whether the jobs of upstream's scheduler were taken over, if there were any.
    complete: bool,
    /// Number of those that could not be used.
    omitted: u64,
    /// Format of the store.
    format: u32,
}

pub fn routes(replica: Replica) -> Router {
    Router::new().route("/readyz", get(readyz)).with_state(replica)
}

async fn readyz(State(replica): State<Replica>) -> Response {
    let (complete, omitted) = replica.machine.with(|state| (state.is_complete(), state.omitted()));
    let readiness = Readiness { status: replica.node.status(), complete, omitted, format: replica.format() };
    let is_ready = readiness.status.quorum && readiness.complete;
    let code = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(readiness)).into_response()
}
