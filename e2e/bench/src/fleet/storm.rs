//! A reconnect storm: three schedulers restart with a small share of one core, and all sidecars dial them at once from
//! the other core.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use cluster::http::{self, LOOPBACK};
use programs::progress::finished;
use rustix::process::Signal;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::control_plane::{ControlPlane, SCHEDULER, SERVICES, Settings};
use super::load::{Load, PATIENCE};
use super::pod::{Need, PER_NAMESPACE, Pod};
use super::reviews::webhook_configuration;
use super::{grow, sidecar};
use crate::load::allow_files;
use crate::minimal_cluster::Cluster;
use crate::quantiles::count_of;
use crate::report::{Report, Unit, grouped};
use crate::scheduler::sidecar::STREAMS;
use crate::server::Server;
use crate::sides::{Comparison, Programs, Side};

/// The kernel applies a container's CPU limit in periods of this length.
const PERIOD: Duration = Duration::from_millis(100);
/// For how long the idle schedulers are measured. It is two intervals of their PINGs.
const IDLE: Duration = Duration::from_secs(6);
/// The chart's timeout of a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Number of sidecars, each with 13 connections to the schedulers.
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    pub sidecars: usize,
    /// The share of one core that the schedulers have together.
    #[arg(long, value_name = "PERCENT", default_value_t = 25, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub share: u32,
    /// Time limits of a sidecar for one attempt to connect, separated by commas. daprd 1.19 has 5, and older ones 20.
    #[arg(long, value_name = "SECONDS", value_delimiter = ',', default_value = "20,5")]
    pub limits: Vec<u64>,
}

/// Times are in seconds.
#[derive(Debug, Clone, Copy)]
struct Storm {
    /// The CPU time per second that the schedulers need while all sidecars are connected and idle.
    idle: f64,
    /// From the restart until all sidecars have all their connections and a job, or infinity.
    time: f64,
    /// Terms with a leader, after the first one.
    failovers: usize,
    slowest_probe: f64,
}

pub fn run(comparison: &Comparison, options: &Options) -> Result<()> {
    let &Options { sidecars, share, .. } = options;
    ensure!(sidecars % PER_NAMESPACE == 0, "--sidecars is {sidecars}, allowed are multiples of {PER_NAMESPACE}");
    allow_files(sidecars.saturating_mul(4 * STREAMS))?;
    let mut cluster = Cluster::with_flags(&Programs::build_ours(comparison.binaries.as_deref(), &SERVICES)?, &[])?;
    cluster.sentry.kill();
    cluster.create([webhook_configuration()])?;
    let (pods, mut report) = (grow(&cluster, 0..sidecars)?, Report::new("storm"));
    for &limit in &options.limits {
        let title = format!("{} sidecars with a limit of {limit} s, {share} % of a core", grouped(sidecars));
        let play = |_| play(&cluster, &pods, Duration::from_secs(limit), PERIOD * share / 100);
        let runs = report.measure(&title, &[Side::Ours], comparison.repeat, play);
        report.add(title, Unit::SecondsWithin(PATIENCE.as_secs()), runs.medians(|storm| storm.time));
        report.add("idle CPU time per second", Unit::Seconds, runs.medians(|storm| storm.idle));
        report.add("failovers", Unit::Count, runs.medians(|storm| count_of(storm.failovers as u64)));
        report.add("slowest probe", Unit::Seconds, runs.medians(|storm| storm.slowest_probe));
        report.expect_no("storms that did not end", &runs, |storm| storm.time.is_infinite().into());
        report.expect_no("failovers", &runs, |storm| storm.failovers);
        report.expect_no("late probes", &runs, |storm| (storm.slowest_probe > PROBE_TIMEOUT.as_secs_f64()).into());
    }
    report.finish()
}

/// The schedulers run for `quota` of each [`PERIOD`].
fn play(cluster: &Cluster, pods: &[Pod], limit: Duration, quota: Duration) -> Result<Storm> {
    let settings = Settings { job_streams: STREAMS, ..Settings::OURS };
    let mut plane = ControlPlane::start(cluster, Side::Ours, settings)?;
    let dialling = sidecar::Dialling { scheduler_limit: limit, takes_turns: false };
    let mut load = on_core(1, || Load::dialling(pods, &plane.addresses(), settings, dialling))?;
    ensure!(load.until_served(Instant::now())?.is_finite(), "the sidecars were not served before the restart");
    let before = plane.usages()?[SCHEDULER].cpu;
    sleep(IDLE);
    let idle = plane.usages()?[SCHEDULER].cpu.saturating_sub(before).div_duration_f64(IDLE);
    plane.replicas_mut("scheduler").for_each(Server::kill);
    ensure!(
        load.wait_for(|tally| tally.served[Need::Connection as usize] == 0)?,
        "sidecars have not noticed the restart"
    );
    let (started, is_over) = (Instant::now(), AtomicBool::new(false));
    on_core(0, || plane.replicas_mut("scheduler").try_for_each(Server::restart))?;
    let replicas: Vec<&Server> = plane.replicas("scheduler").collect();
    let (time, slowest_probe) = thread::scope(|scope| {
        let throttle = scope.spawn(|| throttle(&replicas, quota, &is_over));
        let probes = scope.spawn(|| slowest_probe(&replicas, &is_over));
        let time = load.until_served(started);
        is_over.store(true, Ordering::Relaxed);
        finished(throttle)?;
        anyhow::Ok((time?, finished(probes).as_secs_f64()))
    })?;
    let logs: String = replicas.iter().map(|replica| replica.log()).collect();
    let elected = logs.lines().filter(|line| line.contains("this node is the leader"));
    let terms: BTreeSet<_> = elected.filter_map(|line| line.split(' ').find(|it| it.starts_with("term="))).collect();
    ensure!(!terms.is_empty(), "no replica has logged that it leads");
    Ok(Storm { idle, time, failovers: terms.len() - 1, slowest_probe })
}

/// The processes that `start` starts use only one of the allowed cores, the one at this `position`.
fn on_core<T>(position: usize, start: impl FnOnce() -> Result<T>) -> Result<T> {
    let (allowed, mut one) = (sched_getaffinity(None)?, CpuSet::new());
    one.set(
        (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).nth(position).context("a storm needs two cores")?,
    );
    sched_setaffinity(None, &one)?;
    let started = start();
    sched_setaffinity(None, &allowed)?;
    started
}

fn throttle(replicas: &[&Server], quota: Duration, is_over: &AtomicBool) -> Result<()> {
    while !is_over.load(Ordering::Relaxed) {
        for (signal, time) in [(Signal::STOP, PERIOD.saturating_sub(quota)), (Signal::CONT, quota)] {
            replicas.iter().try_for_each(|replica| replica.signal(signal))?;
            sleep(time);
        }
    }
    Ok(())
}

/// A replica that has not opened its port yet refuses the probe at once.
fn slowest_probe(replicas: &[&Server], is_over: &AtomicBool) -> Duration {
    let probe = |replica: &&Server| {
        sleep(2 * PERIOD);
        let asked = Instant::now();
        drop(http::get(LOOPBACK, replica.ports.health, "/healthz"));
        asked.elapsed()
    };
    let mut slowest = Duration::ZERO;
    while !is_over.load(Ordering::Relaxed) {
        slowest = replicas.iter().map(probe).fold(slowest, Duration::max);
    }
    slowest
}
