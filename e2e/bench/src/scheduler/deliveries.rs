//! Measures how many due jobs the replicas deliver, and how late they are, also while the leader stops or is killed.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use programs::progress::say;
use proto::scheduler::v1::Job;
use tokio::time::sleep;

use super::replicas::Replicas;
use super::setup::{Part, SCHEDULING, Setup, every_second};
use super::sidecar::Sidecar;
use super::tally::{PERIOD, Plan, Ticks};
use crate::cost::Cost;
use crate::quantiles::quantile;
use crate::sides::Side;

/// Number of jobs that are always due.
const ALWAYS_DUE: usize = 500;
const WARM_UP: Duration = Duration::from_secs(1);
/// Time for scheduling the jobs of every second before they are due.
const LEAD: Duration = Duration::from_secs(5);
/// How long jobs are observed at least after a replica has stopped. Sidecars get the list without it after 2 s.
const LEAST: Duration = Duration::from_secs(5);
/// How long they are observed at most. Upstream notices the loss of a replica after 20 s.
const MAX_TIME: Duration = Duration::from_secs(40);

/// Results of one side. What was not measured is `None`. Times are in seconds.
#[derive(Debug, Clone, Copy, Default)]
pub struct Deliveries {
    /// Cost of jobs that are always due.
    pub always_due: Option<Cost>,
    /// The 99th percentile of the delays of the jobs of every second.
    pub late: Option<f64>,
    /// Longest delay after the leader was stopped with SIGTERM.
    pub late_after_leave: Option<f64>,
    /// Longest delay after the leader was killed.
    pub late_after_loss: Option<f64>,
}

/// Measures one side. Unless there is a number of `jobs` of every second, it becomes half of what this side delivers.
pub async fn measure(setup: &Setup<'_>, side: Side, jobs: &mut Option<usize>, results: &mut Deliveries) -> Result<()> {
    let Setup { programs, repeat, options, .. } = setup;
    let progress = |what: &str| say(format!("{}: {what}", side.name()));
    let mut replicas = Replicas::start(programs, side).await?;
    progress("delivering jobs that are always due");
    let always_due = deliver(&replicas, Duration::from_secs(options.busy_time), *repeat).await?;
    results.always_due = Some(always_due);
    let jobs = *jobs.get_or_insert_with(|| half(always_due.rate));
    progress(&format!("delivering {jobs} jobs every second"));
    let mut steady = Steady::start(&replicas, jobs).await?;
    sleep(Duration::from_secs(options.steady_time)).await;
    results.late = Some(quantile(&mut steady.delays(), 0.99).as_secs_f64());
    if !options.has(Part::Outages) {
        return Ok(());
    }
    progress("stopping the leader");
    let leader = replicas.stop_leader().await?;
    results.late_after_leave = Some(steady.longest_delay().await);
    progress("starting it again, and then killing the leader");
    replicas.start_again(leader).await?;
    // Jobs may also be late when a replica returns.
    steady.longest_delay().await;
    replicas.kill_leader().await?;
    results.late_after_loss = Some(steady.longest_delay().await);
    Ok(())
}

/// Delivers jobs that are always due.
async fn deliver(replicas: &Replicas, time: Duration, repeat: usize) -> Result<Cost> {
    let mut sidecar = Sidecar::start("busy", replicas)?;
    let job = || Job { schedule: Some("@every 1ms".into()), ..Job::default() };
    sidecar.schedule((0..ALWAYS_DUE).map(|name| (name, job())), SCHEDULING).await?;
    let mut costs = Vec::new();
    for _ in 0..repeat {
        sleep(WARM_UP).await;
        sidecar.arrivals();
        let (before, started) = (replicas.cpu()?, Instant::now());
        sleep(time).await;
        let jobs = sidecar.arrivals().len();
        costs.push(Cost::new(jobs, replicas.cpu()?.saturating_sub(before), started.elapsed()));
    }
    Ok(Cost::median(&costs))
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "half of a count")]
fn half(rate: f64) -> usize {
    (rate / 2.0) as usize
}

/// Jobs of every second, and the sidecar that gets them.
pub struct Steady {
    sidecar: Sidecar,
    ticks: Ticks,
}

impl Steady {
    /// Schedules the jobs, and returns when the first one is due.
    pub async fn start(replicas: &Replicas, jobs: usize) -> Result<Self> {
        let sidecar = Sidecar::start("steady", replicas)?;
        let plan = Plan { jobs, begin: SystemTime::now() + LEAD };
        let stored = sidecar.schedule(every_second(plan)?, LEAD).await?;
        ensure!(jobs > 0 && stored == jobs, "{stored} of {jobs} jobs were stored before they were due");
        sleep(plan.begin.duration_since(SystemTime::now()).unwrap_or_default()).await;
        Ok(Self { sidecar, ticks: plan.first_ticks() })
    }

    /// Delays of the jobs that have arrived since the last call, and of those that are overdue.
    pub fn delays(&mut self) -> Vec<Duration> {
        self.ticks.lateness(&self.sidecar.arrivals(), SystemTime::now())
    }

    /// Observes the jobs until they are punctual again, and returns the longest delay in seconds.
    async fn longest_delay(&mut self) -> f64 {
        let (started, mut longest) = (Instant::now(), Duration::ZERO);
        loop {
            sleep(PERIOD).await;
            let last = self.delays().into_iter().max().unwrap_or_default();
            longest = longest.max(last);
            let is_over = last < PERIOD && started.elapsed() > LEAST;
            if is_over || started.elapsed() > MAX_TIME {
                return longest.as_secs_f64();
            }
        }
    }
}
