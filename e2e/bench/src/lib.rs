//! Benchmarks: the services beside those of upstream, in one run on one machine.
//!
//! Each measurement starts a new process on a free port of the loopback interface and reads its CPU time and memory
//! from `/proc`. The load comes from the benchmark itself and is the same for both sides. Because it shares the cores
//! with the server, ratios are meaningful and absolute values are not.
//!
//! | module | contents |
//! |---|---|
//! | `sides`, `go_programs` | the release binaries of both sides; the programs in `e2e/bench/go` |
//! | `server`, `minimal_cluster` | a measured process; a real API server with a sentry |
//! | `tls`, `grpc`, `pods` | the CA, and TLS like that of sidecars; gRPC on plain HTTP/2; pods and their addresses |
//! | `cost`, `pace`, `quiet` | calls in a closed loop, and at a fixed rate; a wait until the machine is idle |
//! | `fleet`, `hostile` | many sidecars and their observations; the thread of the hostile clients |
//! | `quantiles`, `report` | quantiles; the runs of both sides, and the table of results |
//! | `placement` | sidecars with streams that acknowledge at once, at placement and at the scheduler |
//! | `sentry` | clients that request certificates |
//! | `operator` | sidecars with streams, beside a real API server |
//! | `injector` | admission reviews like those of the API server |
//! | `scheduler` | workflows in daprd, and sidecars that schedule and answer jobs, beside three replicas |
//! | `actors` | in a cluster: actors with real sidecars while their hosts are scaled and placement is disturbed |

#![allow(missing_docs, reason = "only the tests and the program of the package `e2e` use this library")]

pub mod actors;
mod cost;
mod fleet;
pub mod go_programs;
mod grpc;
mod hostile;
pub mod injector;
mod minimal_cluster;
pub mod operator;
mod pace;
pub mod placement;
mod pods;
mod quantiles;
pub mod quiet;
mod report;
pub mod scheduler;
pub mod sentry;
mod server;
mod sides;
mod tls;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};

/// How long a service or stream is idle before its memory is measured.
const IDLE: Duration = Duration::from_secs(10);
/// Namespace and app id of the sidecars at placement and at the scheduler.
const NAMESPACE: &str = "default";
const APP_ID: &str = "bench";

#[derive(Debug, Clone, Args)]
pub struct Bench {
    /// Folder with the built services. Default: build them in release mode.
    #[arg(long, value_name = "FOLDER", global = true)]
    pub binaries: Option<PathBuf>,
    /// Runs of each comparison. The medians are printed.
    #[arg(long, value_name = "TIMES", default_value_t = 3, global = true)]
    pub repeat: usize,
    #[command(subcommand)]
    pub subject: Subject,
}

#[derive(Debug, Clone, Subcommand)]
pub enum Subject {
    /// Measure placement: sidecars connect, change their actor types and stay.
    Placement(placement::Options),
    /// Measure the operator: streams and lists of many sidecars, changed objects, a restart.
    Operator(operator::Options),
    /// Measure the injector: reviews of small and large pods.
    Injector(injector::Options),
    /// Measure three replicas of the scheduler: workflows, cost of jobs, lateness, outages, many stored reminders.
    Scheduler(scheduler::Options),
    /// Measure sentry: certificates on open and on new connections, memory with many pods.
    Sentry(sentry::Options),
}

/// Measures and prints the table. Fails if a result is missing, or if our service lost a stream or failed a call.
pub fn run(bench: &Bench) -> Result<()> {
    match &bench.subject {
        Subject::Placement(options) => placement::run(bench, options),
        Subject::Operator(options) => operator::run(bench, options),
        Subject::Injector(options) => injector::run(bench, options),
        Subject::Scheduler(options) => scheduler::run(bench, options),
        Subject::Sentry(options) => sentry::run(bench, options),
    }
}

/// One thread, because the server needs the other core.
fn load_runtime() -> Result<Runtime> {
    Builder::new_current_thread().enable_all().build().context("start the load's runtime")
}

/// Raises the limit of open files for this process and the services that it starts.
fn allow_files(wanted: usize) -> Result<()> {
    let wanted = u64::try_from(wanted)?;
    let mut limit = getrlimit(Resource::Nofile);
    let most = limit.maximum.unwrap_or(u64::MAX);
    ensure!(most >= wanted, "{most} files may be open (`ulimit -Hn`), but this load needs {wanted}");
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        setrlimit(Resource::Nofile, limit).with_context(|| format!("allow {wanted} open files"))?;
    }
    Ok(())
}

#[allow(clippy::cast_precision_loss, reason = "counts and bytes are far below 2^52")]
fn count_of(number: u64) -> f64 {
    number as f64
}
