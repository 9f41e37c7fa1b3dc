//! One measurement of one side: a cold start, an idle time, some work, and a restart of each service.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use programs::progress::say;
use tokio::time::timeout;

use super::audit::AuditLog;
use super::control_plane::{ControlPlane, SCHEDULER, SERVICES, Settings};
use super::jobs::{PERIOD, TICKS};
use super::load::{Load, PATIENCE};
use super::pod::{Need, Pod};
use super::reviews::{Caller, review};
use super::sidecar::certify;
use crate::cost::closed_loop;
use crate::load::load_runtime;
use crate::minimal_cluster::Cluster;
use crate::quantiles::median;
use crate::server::Server;
use crate::sides::Side;

/// The work of a start is over when the API server gets fewer than two requests a second for this time.
const CALM: Duration = Duration::from_secs(5);
/// Time limit until all sidecars have a new certificate.
pub const CERTIFYING: Duration = Duration::from_secs(40);

#[derive(Clone, Copy)]
pub struct Setup<'a> {
    pub cluster: &'a Cluster,
    pub audit: &'a AuditLog,
    pub pods: &'a [Pod],
    pub settings: Settings,
    pub idle: Duration,
}

/// Times are in seconds, and memory is in bytes. Arrays are in the order of [`SERVICES`].
#[derive(Debug, Clone, Copy)]
pub struct Run {
    /// From the start of the services until all pods are reviewed and their sidecars are served.
    pub start: f64,
    pub start_cpu: f64,
    pub start_requests: f64,
    pub idle: Idle,
    /// The highest peak of a replica, until the end of the run.
    pub peaks: [f64; 5],
    /// Measured together with the restarts.
    pub work: Option<Work>,
    pub restarts: Option<[f64; 5]>,
    /// From the loss of one scheduler until all sidecars are served by the others. Measured only with one replica for each
    /// sidecar, together with the restarts.
    pub loss: Option<f64>,
}

#[derive(Debug, Clone, Copy)]
pub struct Idle {
    pub memory: [f64; 5],
    /// The memory of the scheduler's largest replica.
    pub largest_scheduler: f64,
    /// Seconds of CPU time per second.
    pub cpu: [f64; 5],
    /// Requests to the API server, without watches and leases.
    pub requests: usize,
    /// Connections that ended, or could not be opened.
    pub lost: usize,
}

/// The whole control plane while each sidecar gets a job every [`PERIOD`].
#[derive(Debug, Clone, Copy)]
pub struct Work {
    pub memory: f64,
    /// Seconds of CPU time per second.
    pub cpu: f64,
}

impl Run {
    pub fn memory(&self) -> f64 {
        self.idle.memory.iter().sum()
    }
}

impl Setup<'_> {
    pub fn measure(&self, side: Side, with_restarts: bool) -> Result<Run> {
        let (before, started) = (self.cluster.requests()?, Instant::now());
        let mut plane = ControlPlane::start(self.cluster, side, self.settings)?;
        review_pods(&plane, self.pods.len())?;
        let mut load = Load::start(self.pods, &plane.addresses(), self.settings)?;
        let start = load.until_served(started)?;
        ensure!(start.is_finite(), "not all sidecars were served within {PATIENCE:?}");
        let start_cpu = plane.usages()?.iter().map(|usage| usage.cpu.as_secs_f64()).sum();
        say(format!(
            "{}: all are served after {start:.1} s and {} failed attempts",
            side.name(),
            load.tally()?.failures
        ));
        let start_requests = self.requests_when_calm()? - before;
        let idle = self.idle(&plane, &mut load)?;
        let work = with_restarts.then(|| self.work(&plane, &mut load)).transpose()?;
        let first = plane.usages()?;
        let restarts = with_restarts.then(|| self.restart_each(&mut plane, &mut load)).transpose()?;
        ensure!(
            side == Side::Upstream || restarts.iter().flatten().all(|time| time.is_finite()),
            "restarts: {restarts:?}"
        );
        let loses = with_restarts && self.settings.one_per_sidecar;
        let before_loss = plane.usages()?;
        let loss = loses.then(|| lose_scheduler(&mut plane, &mut load)).transpose()?;
        let mut peaks = std::array::from_fn(|service| first[service].peak.max(before_loss[service].peak));
        // The first replica may be the lost one.
        for scheduler in plane.replicas("scheduler").skip(1) {
            peaks[SCHEDULER] = scheduler.usage()?.peak.max(peaks[SCHEDULER]);
        }
        // Before the sidecars, so that it need not handle their ends.
        drop(plane);
        Ok(Run { start, start_cpu, start_requests, idle, peaks, work, restarts, loss })
    }

    /// The median time of some restarts of placement.
    pub fn restart_placement(&self, side: Side, times: usize) -> Result<f64> {
        let mut plane = ControlPlane::start(self.cluster, side, self.settings)?;
        let mut load = Load::start(self.pods, &plane.addresses(), self.settings)?;
        load.until_served(Instant::now())?;
        let times = (0..times).map(|_| self.restart(&mut plane, &mut load, "placement", Some(Need::Table)));
        Ok(median(times.collect::<Result<Vec<_>>>()?))
    }

    /// Our operator writes the status of resources for a while after sidecars have come.
    fn requests_when_calm(&self) -> Result<f64> {
        let (started, mut before) = (Instant::now(), self.cluster.requests()?);
        loop {
            sleep(CALM);
            let now = self.cluster.requests()?;
            if now - before < 2.0 * CALM.as_secs_f64() || started.elapsed() > PATIENCE {
                return Ok(now);
            }
            before = now;
        }
    }

    fn idle(&self, plane: &ControlPlane, load: &mut Load) -> Result<Idle> {
        let (requests, failures, before) = (self.audit.requests()?, load.tally()?.failures, plane.usages()?);
        sleep(self.idle);
        let after = plane.usages()?;
        let schedulers = plane.replicas("scheduler").map(Server::usage).collect::<Result<Vec<_>>>()?;
        Ok(Idle {
            largest_scheduler: schedulers.iter().map(|usage| usage.rss).fold(0.0, f64::max),
            memory: after.map(|usage| usage.rss),
            cpu: std::array::from_fn(|at| after[at].cpu.saturating_sub(before[at].cpu).div_duration_f64(self.idle)),
            requests: self.audit.requests()? - requests,
            lost: load.tally()?.failures - failures,
        })
    }

    /// The first period does not count, because the jobs are stored in it.
    fn work(&self, plane: &ControlPlane, load: &mut Load) -> Result<Work> {
        let cpu = || anyhow::Ok(plane.usages()?.iter().map(|usage| usage.cpu).sum::<Duration>());
        let all_jobs = load.tally()?.jobs + self.pods.len() * usize::try_from(TICKS)?;
        load.work()?;
        sleep(PERIOD);
        let (before, time) = (cpu()?, PERIOD * (TICKS - 1));
        sleep(time);
        let memory = plane.usages()?.iter().map(|usage| usage.rss).sum();
        let work = Work { memory, cpu: cpu()?.saturating_sub(before).div_duration_f64(time) };
        ensure!(load.wait_for(|tally| tally.jobs >= all_jobs)?, "not all jobs have arrived");
        Ok(work)
    }

    fn restart_each(&self, plane: &mut ControlPlane, load: &mut Load) -> Result<[f64; 5]> {
        let mut times = [0.0; 5];
        let needs = [None, None, Some(Need::Resources), Some(Need::Table), Some(Need::Connection)];
        // Sentry comes last, because upstream's refuses the other services for a while after so many requests.
        for ((service, need), time) in SERVICES.into_iter().zip(needs).zip(&mut times).rev() {
            *time = self.restart(plane, load, service, need)?;
        }
        Ok(times)
    }

    /// Kills all replicas of a service. Returns the seconds from their start until all sidecars are served again. `need`
    /// is what running sidecars have from the service.
    fn restart(
        &self,
        plane: &mut ControlPlane,
        load: &mut Load,
        service: &'static str,
        need: Option<Need>,
    ) -> Result<f64> {
        plane.replicas_mut(service).for_each(Server::kill);
        let is_noticed = load.wait_for(|tally| need.is_none_or(|need| tally.served[need as usize] == 0))?;
        ensure!(is_noticed, "sidecars count as served without {service}");
        let started = Instant::now();
        plane.replicas_mut(service).try_for_each(Server::restart)?;
        if need.is_some() { load.until_served(started) } else { self.admit_all(plane, service, started) }
    }

    /// Only new pods need the injector and sentry, so all pods ask as if they were new.
    fn admit_all(&self, plane: &mut ControlPlane, service: &'static str, started: Instant) -> Result<f64> {
        plane.wait_until_ready(service)?;
        if service == "injector" {
            return review_pods(plane, self.pods.len()).map(|()| started.elapsed().as_secs_f64());
        }
        let all = try_join_all(self.pods.iter().map(|pod| certify(pod, plane.addresses().sentry)));
        let in_time = load_runtime()?.block_on(async { timeout(CERTIFYING, all).await });
        in_time.map_or(Ok(f64::INFINITY), |certified| certified.map(|_| started.elapsed().as_secs_f64()))
    }
}

/// Kills the first scheduler, and returns the seconds until the others serve its sidecars.
fn lose_scheduler(plane: &mut ControlPlane, load: &mut Load) -> Result<f64> {
    let started = Instant::now();
    plane.replicas_mut("scheduler").take(1).for_each(Server::kill);
    ensure!(load.until_disturbed()?, "no sidecar has used the lost scheduler");
    let time = load.until_served(started)?;
    ensure!(time.is_finite(), "the sidecars of a lost scheduler are not served by the others");
    Ok(time)
}

fn review_pods(plane: &ControlPlane, count: usize) -> Result<()> {
    let (caller, review) = (Caller::new(plane.first("injector"))?, Bytes::from(review().to_string()));
    load_runtime()?.block_on(closed_loop(count, |_| caller.clone().ask(review.clone()))).map(drop)
}
