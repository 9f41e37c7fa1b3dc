//! `/backlog`: how many jobs of an app are due soon, for an autoscaler (`docs/scheduler.md#waking-an-app-for-its-jobs`).
//!
//! Every replica counts in its own store. A job stays due there until it is answered, so running jobs count too.

use std::sync::{Arc, OnceLock};

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use jiff::SignedDuration;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::core::{Destination, DiskError, Recipients, workflow_destinations};
use crate::replica::Replica;

/// Counting stops at this many jobs, because it reads from the disk.
const MAX_COUNTED: usize = 10_000;
const MAX_TYPES: usize = 50;

type HttpError = (StatusCode, String);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Question {
    namespace: String,
    app: String,
    /// The actor types whose reminders also count, separated by commas.
    #[serde(default)]
    actor_types: String,
    #[serde(default = "a_minute")]
    within_seconds: u32,
}

const fn a_minute() -> u32 {
    60
}

#[derive(Serialize)]
struct Answer {
    jobs: usize,
}

/// The handler of `/backlog`. It gets its replica later, through `open`, because the metrics port is served before the
/// store is open.
#[derive(Default)]
pub struct Backlog {
    replica: OnceLock<Replica>,
    /// Lets only one count run at a time, because the endpoint needs no authentication.
    one_at_a_time: Arc<Mutex<()>>,
}

impl Backlog {
    pub fn routes(self: &Arc<Self>) -> Router {
        Router::new().route("/backlog", get(answer)).with_state(self.clone())
    }

    /// The routes without `--serve-backlog`. They answer 403, because otherwise the metrics would be served on this
    /// path too.
    pub fn closed() -> Router {
        let reason = "/backlog is closed: the Helm value dapr_scheduler.serveBacklog opens it\n";
        Router::new().route("/backlog", get((StatusCode::FORBIDDEN, reason)))
    }

    pub fn open(&self, replica: &Replica) {
        self.replica.get_or_init(|| replica.clone());
    }
}

impl Question {
    fn destinations(&self) -> Result<Vec<Destination>, HttpError> {
        let refuse = |text: String| Err((StatusCode::BAD_REQUEST, text));
        let types: Vec<_> = self.actor_types.split(',').filter(|name| !name.is_empty()).collect();
        if self.namespace.is_empty() || self.app.is_empty() {
            return refuse("namespace and app must not be empty\n".into());
        }
        if types.len() > MAX_TYPES {
            return refuse(format!("actorTypes has {} types; at most {MAX_TYPES} are allowed\n", types.len()));
        }
        let recipients = types.into_iter().map(|name| Recipients::ActorType(name.into()));
        let recipients = recipients.chain([Recipients::App(self.app.as_str().into())]);
        let named = recipients.map(|recipients| Destination { namespace: self.namespace.as_str().into(), recipients });
        let mut all: Vec<_> = named.chain(workflow_destinations(&self.namespace, &self.app)).collect();
        all.sort();
        all.dedup();
        Ok(all)
    }
}

async fn answer(
    State(backlog): State<Arc<Backlog>>,
    Query(question): Query<Question>,
) -> Result<Json<Answer>, HttpError> {
    let destinations = question.destinations()?;
    let unavailable = |why: &str| (StatusCode::SERVICE_UNAVAILABLE, format!("this replica {why}\n"));
    // A replica that may be behind must not answer: a stale zero would make the autoscaler stop an app that has work.
    let is_current = |replica: &&Replica| {
        replica.node.status().quorum && replica.node.is_ready() && replica.machine.with(|state| state.is_complete())
    };
    let replica =
        backlog.replica.get().filter(is_current).ok_or_else(|| unavailable("does not know the current jobs"))?;
    // The guard moves into the blocking task, because the count continues even if the client disconnects.
    let one_at_a_time = backlog.one_at_a_time.clone().lock_owned().await;
    let (now, within) = (replica.clock.read().clock, SignedDuration::from_secs(question.within_seconds.into()));
    let until = now.saturating_add(within).unwrap_or(now);
    let jobs = replica.machine.with(|state| state.jobs().apart());
    let count = move || -> Result<usize, DiskError> {
        let _guard = one_at_a_time;
        let count = destinations.iter().flat_map(|destination| jobs.due(destination, until)).take(MAX_COUNTED).count();
        jobs.check().map(|()| count)
    };
    let jobs = replica.compute(count).await.map_err(|_| unavailable("stops"))?;
    Ok(Json(Answer { jobs: jobs.map_err(|_| unavailable("cannot read its store"))? }))
}
