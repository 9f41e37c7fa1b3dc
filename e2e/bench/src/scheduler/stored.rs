//! Measures how fast the replicas store reminders, and how they start again with them.
//!
//! The calls go to each replica in turn, from a sidecar that has streams for the actor type.

use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use programs::progress::say;
use tokio::time::{sleep, timeout};

use super::reminder::Reminder;
use super::replicas::Replicas;
use super::setup::{Part, SCHEDULING, Setup, every_second};
use super::sidecar::Sidecar;
use super::tally::Plan;
use crate::cost::Cost;
use crate::load::IDLE;
use crate::quantiles::count_of;
use crate::server::Usage;
use crate::sides::Side;

/// Time limit for the calls of one run.
const RUN: Duration = Duration::from_secs(5);
/// Upstream's replicas read each new job once more after the answer.
const AFTERWARDS: Duration = Duration::from_secs(2);
/// Jobs that show whether all replicas deliver again.
const PROBE_JOBS: usize = 100;
/// Time limit for that in seconds.
pub const PATIENCE: u64 = 120;

/// Results of one side. What was not measured is `None`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Stored {
    /// Number of stored jobs.
    pub jobs: usize,
    /// Cost of scheduling a job.
    pub cost: Option<Cost>,
    pub restart: Option<Restart>,
}

/// Results of replicas that were killed and started again.
#[derive(Debug, Clone, Copy)]
pub struct Restart {
    /// Seconds from the start of the killed replicas until all are ready. Upstream's do not tell.
    pub ready: Option<f64>,
    /// Seconds from their start until all jobs of every second have arrived.
    pub time: f64,
    /// Memory of a replica in bytes.
    pub rss: f64,
    /// Bytes for each job: memory, and size of the files.
    pub memory: f64,
    pub disk: f64,
}

/// Stores reminders in several runs. For the outages, it then kills all replicas.
pub async fn schedule(setup: &Setup<'_>, side: Side, results: &mut Stored) -> Result<()> {
    say(format!("{}: storing reminders", side.name()));
    let mut replicas = Replicas::start(&setup.programs, side).await?;
    let empty = replicas.largest_usage()?;
    let sidecar = Sidecar::host(&replicas).await?;
    let mut costs = Vec::new();
    for _ in 0..setup.repeat {
        let (before, started) = (replicas.cpu()?, Instant::now());
        let numbers = (results.jobs + 1..).take(setup.options.scheduled);
        let stored = sidecar.store(numbers.map(|number| Reminder(number).request()), RUN).await?;
        let took = started.elapsed();
        sleep(AFTERWARDS).await;
        costs.push(Cost::new(stored, replicas.cpu()?.saturating_sub(before), took));
        results.jobs += stored;
    }
    results.cost = Some(Cost::median(&costs));
    if setup.options.has(Part::Outages) {
        say(format!("{}: killing all replicas", side.name()));
        results.restart = Some(restart(&mut replicas, empty, results.jobs).await?);
    }
    Ok(())
}

/// Kills all replicas, and starts them again. `empty`: usage of a replica before it had `jobs`.
pub async fn restart(replicas: &mut Replicas, empty: Usage, jobs: usize) -> Result<Restart> {
    let plan = Plan { jobs: PROBE_JOBS, begin: SystemTime::now() };
    Sidecar::start("probe", replicas)?.schedule(every_second(plan)?, SCHEDULING).await?;
    let started = Instant::now();
    replicas.restart()?;
    let mut sidecar = Sidecar::start("probe", replicas)?;
    let limit = Duration::from_secs(PATIENCE);
    let delivering = async {
        let arrived = timeout(limit, sidecar.all_arrive(PROBE_JOBS)).await;
        arrived.map_or(f64::INFINITY, |()| started.elapsed().as_secs_f64())
    };
    let ready = async {
        match replicas.side {
            Side::Ours => Some(replicas.time_until_ready(started, limit).await),
            Side::Upstream => None,
        }
    };
    let (time, ready) = tokio::join!(delivering, ready);
    sleep(IDLE).await;
    let full = replicas.largest_usage()?;
    Ok(Restart {
        ready,
        time,
        rss: full.rss,
        memory: (full.rss - empty.rss).max(0.0) / count_of(jobs as u64),
        disk: count_of(replicas.stored_bytes()?) / count_of(jobs as u64),
    })
}
