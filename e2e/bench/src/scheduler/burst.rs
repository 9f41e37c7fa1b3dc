//! Measures a burst of jobs to a real daprd: many jobs of one app are due at the same moment, and the app answers each at once.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use axum::Router;
use axum::extract::State;
use axum::routing::post;
use proto::scheduler::v1::Job;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::replicas::Replicas;
use super::setup::{SCHEDULING, Setup};
use super::sidecar::Sidecar;
use super::workflows::{APP_ID, Application, daprd_command, start_on_loopback};
use crate::load::NAMESPACE;
use crate::quantiles::median;
use crate::sides::Side;

/// The jobs of one burst.
pub const JOBS: u32 = 5_000;

/// Returns the median of the seconds from the due time until the app has got all jobs.
pub async fn measure(setup: &Setup<'_>, application: &Application, side: Side) -> Result<f64> {
    let (arrived, listener) = (Arc::new(Semaphore::new(0)), TcpListener::bind("127.0.0.1:0").await?);
    let port = listener.local_addr()?.port();
    let count = async |State(arrived): State<Arc<Semaphore>>| arrived.add_permits(1);
    let app = Router::new().route("/job/{name}", post(count)).with_state(Arc::clone(&arrived));
    let _app = JoinSet::from_iter([axum::serve(listener, app).into_future()]);
    let replicas = Replicas::start(&setup.programs, side).await?;
    let command = daprd_command(&application.daprd, NAMESPACE, &replicas)?.flag(format!("--app-port={port}"));
    // daprd calls the app before it is healthy, so this thread must keep serving.
    let _daprd = tokio::task::spawn_blocking(|| start_on_loopback(command)).await??;
    let (client, mut times) = (Sidecar::without_streams(APP_ID, &replicas)?, Vec::new());
    for _ in 0..setup.repeat {
        let due = SystemTime::now() + SCHEDULING;
        let job = Job { due_time: Some(OffsetDateTime::from(due).format(&Rfc3339)?), ..Job::default() };
        let jobs = (0..usize::try_from(JOBS)?).map(|name| (name, job.clone()));
        client.schedule(jobs, Duration::MAX).await?;
        ensure!(SystemTime::now() < due, "the jobs were not stored within {SCHEDULING:?}");
        arrived.acquire_many(JOBS).await?.forget();
        times.push(due.elapsed()?.as_secs_f64());
    }
    Ok(median(times))
}
