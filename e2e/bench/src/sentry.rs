//! Measures sentry with clients that request certificates.
//!
//! Cost and latency are measured in standalone mode, because sentry then needs no token reviews, and no API server uses
//! the same cores. Memory with many pods, and requests beside a flood, are measured with a real API server.

mod attack;
pub(crate) mod load;

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use programs::progress::say;
use proto::sentry::v1::SignCertificateRequest;

use crate::cost::{closed_loop, costs};
use crate::load::{IDLE, allow_files, load_runtime};
use crate::minimal_cluster::Cluster;
use crate::quiet::until_idle;
use crate::report::{Report, Unit, grouped};
use crate::server::{Server, ServerCommand};
use crate::sides::{Comparison, Programs, SIDES, Side, both};
use crate::{pods, tls};
use attack::{Attack, STALLED};
use load::{Load, request};

/// Number of pods that request certificates, each with its own key.
const SIDECARS: usize = 100;
/// One in this number of pods has a sidecar.
const WITH_SIDECAR: usize = 10;
/// Open files of the hostile clients, and of a server that accepts all of them.
const FILES: usize = 6000;
/// Requests per second beside stalled connections.
const STALLED_RATE: u32 = 100;

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Number of certificates in each measurement on open connections.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    pub kept: usize,
    /// Number of certificates in each measurement on new connections.
    #[arg(long, value_name = "COUNT", default_value_t = 3_000)]
    pub new: usize,
    /// Requests per second for measuring latency.
    #[arg(long, value_name = "COUNT", default_value_t = 500)]
    pub rate: u32,
    /// Duration of these requests.
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    pub rate_time: u64,
    /// Number of pods in the cluster, at least 1,000, a tenth of them with a sidecar; 0 skips measuring the memory.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    pub pods: usize,
    /// Requests per second beside a flood. Upstream can only review five tokens per second.
    #[arg(long, value_name = "COUNT", default_value_t = 4)]
    pub hostile_rate: u32,
    /// Duration of these requests.
    #[arg(long, value_name = "SECONDS", default_value_t = 20)]
    pub hostile_time: u64,
    /// Measure only beside hostile clients.
    #[arg(long)]
    pub hostile_only: bool,
}

pub fn run(comparison: &Comparison, options: &Options) -> Result<()> {
    let programs = Programs::build(comparison.binaries.as_deref(), &["sentry"])?;
    allow_files(FILES)?;
    let mut report = Report::new("sentry");
    if !options.hostile_only {
        compare_standalone(comparison, options, &programs, &mut report)?;
    }
    compare_stalled(comparison, options, &programs, &mut report)?;
    compare_in_cluster(options, &programs, &mut report)?;
    report.finish()
}

/// Starts a standalone sentry.
pub fn standalone(programs: &Programs, side: Side) -> Result<Server> {
    let mut command = ServerCommand::new(programs.path(side, "sentry"))?;
    let configuration = command.write("config.yaml", "")?;
    let credentials = command.path("credentials").display().to_string();
    for (name, content) in tls::authority_files() {
        command.write(&format!("credentials/{name}"), &content)?;
    }
    command = command.flag(format!("--config={configuration}"));
    command.flag(format!("--issuer-credentials={credentials}")).start()
}

fn compare_standalone(
    comparison: &Comparison,
    options: &Options,
    programs: &Programs,
    report: &mut Report,
) -> Result<()> {
    let servers = both(|side| standalone(programs, side))?;
    std::thread::sleep(IDLE);
    let idle = report.measure("idle", &SIDES, 1, |side| servers[side.index()].usage());
    report.add("idle memory", Unit::Bytes, idle.medians(|usage| usage.rss));

    let requests = without_tokens()?;
    let loads = both(|side| Load::new(&servers[side.index()], &requests))?;
    let runtime = load_runtime()?;
    let kept = runtime.block_on(async {
        let clients = both(|side| Ok(loads[side.index()].kept_connections()))?;
        let sign = |side: Side, number| loads[side.index()].sign_on(&clients[side.index()], number);
        costs(&servers, comparison.repeat, options.kept, sign).await
    })?;
    report.add("sentry's CPU time per certificate", Unit::Seconds, kept.medians(|cost| cost.cpu));
    let new = costs(&servers, comparison.repeat, options.new, |side, number| loads[side.index()].clone().sign(number));
    let new = runtime.block_on(new)?;
    report.add("the same on new connections", Unit::Seconds, new.medians(|cost| cost.cpu));
    report.add("certificates per second on new connections", Unit::Count, new.medians(|cost| cost.rate));

    let latency = report.measure("latency", &SIDES, comparison.repeat, |side| {
        runtime.block_on(until_idle())?;
        runtime.block_on(loads[side.index()].latency(options.rate, Duration::from_secs(options.rate_time)))
    });
    report.add(format!("latency at {} per second, p99", options.rate), Unit::Seconds, latency.medians(|run| run.p99));
    report.expect_no("failed requests", &latency, |run| run.failed);
    Ok(())
}

fn without_tokens() -> Result<Vec<SignCertificateRequest>> {
    (0..SIDECARS).map(|number| request(number, pods::namespace(number), String::new())).collect()
}

fn compare_stalled(comparison: &Comparison, options: &Options, programs: &Programs, report: &mut Report) -> Result<()> {
    let (requests, time) = (without_tokens()?, Duration::from_secs(options.hostile_time));
    let runs = report.measure("stalled", &SIDES, comparison.repeat, |side| {
        let server = standalone(programs, side)?;
        Attack::Stall.start(&server, &requests[0])?.beside(Load::new(&server, &requests)?.latency(STALLED_RATE, time))
    });
    report.expect_no("failed requests beside stalled connections", &runs, |run| run.failed);
    let what = format!("latency beside {} stalled connections, p50", grouped(STALLED));
    report.add(what, Unit::Seconds, runs.medians(|run| run.p50));
    report.add("the same, p99", Unit::Seconds, runs.medians(|run| run.p99));
    Ok(())
}

fn compare_in_cluster(options: &Options, programs: &Programs, report: &mut Report) -> Result<()> {
    let wanted = if options.hostile_only { 0 } else { options.pods };
    let count = wanted.max(SIDECARS * WITH_SIDECAR);
    let cluster = Cluster::start(programs)?;
    say(format!("creating {count} pods"));
    cluster.create(pods::in_cluster(count, count / WITH_SIDECAR))?;
    let with_token = |number| {
        request(
            number,
            pods::namespace(number),
            cluster.token(&pods::namespace(number), "default", &pods::app(number))?,
        )
    };
    let requests: Vec<SignCertificateRequest> = (0..SIDECARS).map(with_token).collect::<Result<_>>()?;
    if wanted > 0 {
        let after = report.measure("many pods", &SIDES, 1, |side| {
            let server = cluster.sentry(side)?.start()?;
            let load = Load::new(&server, &requests)?;
            load_runtime()?.block_on(closed_loop(SIDECARS, |number| load.clone().sign(number)))?;
            server.usage()
        });
        report.add(format!("peak memory with {} pods", grouped(count)), Unit::Bytes, after.medians(|usage| usage.peak));
    }
    let time = Duration::from_secs(options.hostile_time);
    let flooded = report.measure("flood", &SIDES, 1, |side| {
        let server = cluster.sentry(side)?.start()?;
        Attack::Flood
            .start(&server, &requests[0])?
            .beside(Load::new(&server, &requests)?.latency(options.hostile_rate, time))
    });
    report.expect_no("failed requests beside a flood", &flooded, |run| run.failed);
    let all = u64::from(options.hostile_rate) * options.hostile_time;
    let what = format!("failed requests of {all} beside invalid tokens and huge requests");
    report.add(what, Unit::Count, flooded.medians(|run| crate::quantiles::count_of(run.failed as u64)));
    Ok(())
}
