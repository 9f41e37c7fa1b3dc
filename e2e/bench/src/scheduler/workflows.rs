//! Measures whole workflows of five activities in a row, with upstream's daprd.
//!
//! Both sides get a new daprd with a state store in its memory, and a new placement of this repository. The application
//! is `e2e/bench/go/workflows`. It times each workflow from the call that starts it to the answer that it has ended,
//! and fails if a result is wrong. The first workflows are not counted, because they wait for the streams of daprd.
//!
//! A run has one workflow at a time, and then 32. Their rate counts until the last one has ended. The CPU time is that
//! of all replicas; daprd and the application only share the cores with them.
//!
//! A first workflow begins right after its worker, in a new daprd. Only that measurement has each side's own placement.
//!
//! A soak has 32 at a time throughout. It purges each workflow that has ended, or daprd would keep them all in memory.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use programs::cache::Cache;
use programs::command::output;
use programs::progress::say;
use programs::upstream::{Part, V1_18};
use serde::Deserialize;
use tokio::time::sleep;

use super::replicas::Replicas;
use super::setup::Setup;
use super::sidecar::streams_of;
use super::slow_disk::SlowDisk;
use crate::cost::Cost;
use crate::go_programs;
use crate::load::NAMESPACE;
use crate::placement::lead;
use crate::quantiles::{count_of, median};
use crate::server::{Server, ServerCommand};
use crate::sides::Side;

pub(super) const APP_ID: &str = "workflows";
/// Concurrent workflows for the rate.
pub const AT_ONCE: usize = 32;
const WARM_UP: Duration = Duration::from_secs(1);
/// The replicas delete the last reminders of a workflow after its end.
const AFTERWARDS: Duration = Duration::from_millis(250);
/// The number of first workflows of each side.
pub const STARTS: usize = 24;
/// By how many microseconds each first workflow begins later after its worker than the one before. A workflow races with
/// placement's round, whose length depends on the machine, so the delays cover a range. Dapr's Python SDK takes about 10 ms.
const DELAY_STEP_MICROS: usize = 500;
/// A first workflow that takes this many seconds has waited until daprd gave up its call for a missing actor type.
const STALLED: f64 = 1.5;

const STATE_STORE: &str = r#"
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: { name: state }
spec:
  type: state.in-memory
  version: v1
  metadata: [{ name: actorStateStore, value: "true" }]
"#;
/// This daprd has no mDNS. It never calls another one.
const CONFIGURATION: &str = r#"
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: { name: bench }
spec:
  nameResolution:
    component: kubernetes
    version: v1
    configuration: { template: "127.0.0.1:{{.Port}}" }
"#;

/// Results of one side.
#[derive(Debug, Clone, Copy)]
pub struct Workflows {
    /// Median duration of one workflow at a time, in seconds.
    pub duration: f64,
    /// CPU time for each of these.
    pub cpu: f64,
    /// Cost of concurrent workflows.
    pub cost: Cost,
}

/// Results of the first workflows of one side.
#[derive(Debug, Clone, Copy)]
pub struct FirstWorkflows {
    /// The number of first workflows that have waited 2 s.
    pub stalled: f64,
    /// The median duration of the first workflows, in seconds.
    pub duration: f64,
}

/// The programs that both sides share.
#[derive(Debug)]
pub struct Application {
    pub daprd: PathBuf,
    pub worker: PathBuf,
}

/// The answer of the application. Times are in seconds.
#[derive(Debug, Deserialize)]
struct Outcome {
    workflows: usize,
    took: f64,
    median: f64,
}

impl Application {
    /// Builds the programs if they are not in the cache.
    pub fn build() -> Result<Self> {
        let daprd = V1_18.build(&Cache::of_user()?, Part::Daprd)?.join("daprd");
        Ok(Self { daprd, worker: go_programs::build("workflows")? })
    }

    pub(super) async fn measure(&self, setup: &Setup<'_>, side: Side, disk: Option<&SlowDisk>) -> Result<Workflows> {
        say(format!("{}: running workflows{}", side.name(), disk.map_or("", |_| " with a slow disk")));
        let placement = lead(ServerCommand::new(setup.programs.path(Side::Ours, "placement"))?)?;
        let on_disk = |command| disk.iter().fold(command, |command, disk| disk.apply(command));
        let replicas = Replicas::start_with(&setup.programs, side, on_disk).await?;
        let daprd = start_daprd(&self.daprd, NAMESPACE, &placement, &replicas)?;
        let worker = start_worker(&self.worker, &daprd)?;
        let results = compare(setup, &worker, &replicas).await;
        results.map_err(|error| anyhow!("{error:#}\nend of the log of daprd:\n{}", daprd.log_tail()))
    }

    /// Runs the first workflow in each of [`STARTS`] new sidecars. Placement has its log on the slow disk, because with a log in
    /// memory a round ends before any workflow can begin.
    pub(super) async fn first_workflows(
        &self,
        setup: &Setup<'_>,
        side: Side,
        disk: &SlowDisk,
    ) -> Result<FirstWorkflows> {
        let placement = ServerCommand::new(setup.programs.path(side, "placement"))?.flag("--raft-logstore-path=raft");
        let placement = lead(disk.apply(placement))?;
        let replicas = Replicas::start(&setup.programs, side).await?;
        let start = |number: usize| {
            // In a namespace of its own, no earlier sidecar causes a round.
            let daprd = start_daprd(&self.daprd, &format!("first-{number}"), &placement, &replicas)?;
            let delay = (number + 1) * DELAY_STEP_MICROS;
            let flags = [format!("--sidecar={}", daprd.address()), format!("--first-after={delay}us")];
            let printed = output(Command::new(&self.worker).args(flags))?;
            Ok(printed.lines().last().context("the worker has printed no duration")?.parse()?)
        };
        let times = (0..STARTS).map(start).collect::<Result<Vec<f64>>>()?;
        let stalled = times.iter().filter(|time| **time >= STALLED).count();
        Ok(FirstWorkflows { stalled: count_of(stalled as u64), duration: median(times) })
    }
}

async fn compare(setup: &Setup<'_>, worker: &Server, replicas: &Replicas) -> Result<Workflows> {
    run(worker, 1, Duration::ZERO).await?;
    run(worker, AT_ONCE, WARM_UP).await?;
    let time = Duration::from_secs(setup.options.busy_time);
    let measure = async |at_once| {
        let before = replicas.cpu()?;
        let Outcome { workflows, took, median } = run(worker, at_once, time).await?;
        sleep(AFTERWARDS).await;
        anyhow::Ok((
            median,
            Cost::new(workflows, replicas.cpu()?.saturating_sub(before), Duration::from_secs_f64(took)),
        ))
    };
    sleep(AFTERWARDS).await;
    let (mut alone, mut costs) = (Vec::new(), Vec::new());
    for _ in 0..setup.repeat {
        alone.push(measure(1).await?);
        costs.push(measure(AT_ONCE).await?.1);
    }
    let (duration, cpu) = (median(alone.iter().map(|run| run.0)), median(alone.iter().map(|run| run.1.cpu)));
    Ok(Workflows { duration, cpu, cost: Cost::median(&costs) })
}

/// Lets `at_once` callers run one workflow after another for `time`, and at least one.
async fn run(worker: &Server, at_once: usize, time: Duration) -> Result<Outcome> {
    let path = format!("/run?at-once={at_once}&time={}ms", time.as_millis());
    Ok(serde_json::from_str(&worker.get(&path).await?)?)
}

fn start_daprd(program: &Path, namespace: &str, placement: &Server, replicas: &Replicas) -> Result<Server> {
    let command = daprd_command(program, namespace, replicas)?;
    start_on_loopback(command.flag(format!("--placement-host-address={}", placement.address())))
}

pub(super) fn daprd_command(program: &Path, namespace: &str, replicas: &Replicas) -> Result<ServerCommand> {
    let command = ServerCommand::without_flags(program.into())?;
    command.write("resources/state.yaml", STATE_STORE)?;
    command.write("configuration.yaml", CONFIGURATION)?;
    Ok(command
        .variable("NAMESPACE", namespace)
        .flag(format!("--app-id={APP_ID}"))
        .flag("--config=configuration.yaml")
        .flag("--resources-path=resources")
        .flag(format!("--scheduler-job-streams={}", streams_of(replicas.side)))
        .flag(format!("--scheduler-host-address={}", replicas.addresses().join(","))))
}

/// Gives a daprd its ports, and waits until it is healthy.
pub fn start_on_loopback(command: ServerCommand) -> Result<Server> {
    let ports = command.ports;
    let mut daprd = command
        .variable("DAPR_HOST_IP", "127.0.0.1")
        .flag("--dapr-listen-addresses=127.0.0.1")
        .flag(format!("--dapr-http-port={}", ports.health))
        .flag(format!("--dapr-grpc-port={}", ports.grpc))
        .flag("--dapr-internal-grpc-listen-address=127.0.0.1")
        .flag(format!("--dapr-internal-grpc-port={}", ports.other))
        .flag("--enable-metrics=false")
        .flag("--log-level=warn")
        .spawn()?;
    daprd.wait_for_answer("/v1.0/healthz", ports.health, |answer| answer.status == 204)?;
    Ok(daprd)
}

pub fn start_worker(program: &Path, daprd: &Server) -> Result<Server> {
    let command = ServerCommand::without_flags(program.into())?;
    let port = command.ports.health;
    let mut worker =
        command.flag(format!("--listen=127.0.0.1:{port}")).flag(format!("--sidecar={}", daprd.address())).spawn()?;
    worker.wait_for_answer("/healthz", port, |answer| answer.status == 200)?;
    Ok(worker)
}
