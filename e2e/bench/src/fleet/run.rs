//! One measurement of one side: a cold start, an idle time, and a restart of each service.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use programs::progress::say;
use tokio::time::timeout;

use super::control_plane::{ControlPlane, SERVICES};
use super::load::{Load, PATIENCE};
use super::pod::{Need, Pod};
use super::sidecar::certify;
use crate::cost::closed_loop;
use crate::injector::SMALL_POD;
use crate::injector::load::{Caller, review};
use crate::load::load_runtime;
use crate::minimal_cluster::Cluster;
use crate::server::Server;
use crate::sides::Side;

/// The work of a start is over when the API server gets fewer than two requests a second for this time.
const CALM: Duration = Duration::from_secs(5);
/// Time limit until all sidecars have a new certificate.
pub const CERTIFYING: Duration = Duration::from_secs(40);

pub struct Setup<'a> {
    pub cluster: &'a Cluster,
    pub pods: &'a [Pod],
    pub job_streams: usize,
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
    pub restarts: Option<[f64; 5]>,
}

#[derive(Debug, Clone, Copy)]
pub struct Idle {
    pub memory: [f64; 5],
    /// Seconds of CPU time per second.
    pub cpu: [f64; 5],
    /// Requests to the API server per minute.
    pub requests: f64,
    /// Connections that ended, or could not be opened.
    pub lost: usize,
}

impl Run {
    pub fn memory(&self) -> f64 {
        self.idle.memory.iter().sum()
    }
}

impl Setup<'_> {
    pub fn measure(&self, side: Side, with_restarts: bool) -> Result<Run> {
        let (before, started) = (self.cluster.requests()?, Instant::now());
        let mut plane = ControlPlane::start(self.cluster, side)?;
        review_pods(&plane, self.pods.len())?;
        let mut load = Load::start(self.pods, &plane.addresses(), self.job_streams)?;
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
        let first = plane.usages()?;
        let restarts = with_restarts.then(|| self.restart_each(&mut plane, &mut load)).transpose()?;
        ensure!(
            side == Side::Upstream || restarts.iter().flatten().all(|time| time.is_finite()),
            "restarts: {restarts:?}"
        );
        let last = plane.usages()?;
        let peaks = std::array::from_fn(|service| first[service].peak.max(last[service].peak));
        // Before the sidecars, so that it need not handle their ends.
        drop(plane);
        Ok(Run { start, start_cpu, start_requests, idle, peaks, restarts })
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
        let (requests, failures, before) = (self.cluster.requests()?, load.tally()?.failures, plane.usages()?);
        sleep(self.idle);
        let after = plane.usages()?;
        Ok(Idle {
            memory: after.map(|usage| usage.rss),
            cpu: std::array::from_fn(|at| after[at].cpu.saturating_sub(before[at].cpu).div_duration_f64(self.idle)),
            // One of them asks for their number.
            requests: (self.cluster.requests()? - requests - 1.0) * Duration::from_mins(1).div_duration_f64(self.idle),
            lost: load.tally()?.failures - failures,
        })
    }

    fn restart_each(&self, plane: &mut ControlPlane, load: &mut Load) -> Result<[f64; 5]> {
        let mut times = [0.0; 5];
        let needs = [None, None, Some(Need::Resources), Some(Need::Table), Some(Need::Connection)];
        // Sentry comes last, because upstream's refuses the other services for a while after so many requests.
        for ((service, need), time) in SERVICES.into_iter().zip(needs).zip(&mut times).rev() {
            plane.replicas_mut(service).for_each(Server::kill);
            let is_noticed = load.wait_for(|served| need.is_none_or(|need| served[need as usize] == 0))?;
            ensure!(is_noticed, "sidecars count as served without {service}");
            let started = Instant::now();
            plane.replicas_mut(service).try_for_each(Server::restart)?;
            *time = if need.is_some() { load.until_served(started)? } else { self.admit_all(plane, service, started)? };
        }
        Ok(times)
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

fn review_pods(plane: &ControlPlane, count: usize) -> Result<()> {
    let (caller, review) = (Caller::new(plane.first("injector"))?, Bytes::from(review(SMALL_POD).to_string()));
    load_runtime()?.block_on(closed_loop(count, |_| caller.clone().ask(review.clone()))).map(drop)
}
