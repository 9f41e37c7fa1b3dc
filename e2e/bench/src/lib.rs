//! Benchmarks: the services beside those of upstream, in one run on one machine.
//!
//! Each measurement starts a new process on a free port of the loopback interface and reads its CPU time and memory
//! from `/proc`. The load comes from the benchmark itself and is the same for both sides. Because it shares the cores
//! with the server, ratios are meaningful and absolute values are not.
//!
//! | module | contents |
//! |---|---|
//! | `sides` | the release binaries of both sides |
//! | `go_programs` | the programs in `e2e/bench/go` |
//! | `server` | a measured process |
//! | `tls`, `credentials` | TLS like that of sidecars; their certificates |
//! | `grpc`, `pods` | gRPC on plain HTTP/2; realistic pods |
//! | `minimal_cluster`, `identities` | a real API server with a sentry; certificates signed with its key |
//! | `hostile` | the thread of the hostile clients |
//! | `quantiles`, `report` | quantiles; the table of results with their limits |
//! | `placement` | sidecars with streams that acknowledge at once, at placement and at the scheduler |
//! | `sentry` | clients that request certificates, and an API server for sentry |
//! | `operator` | sidecars with streams, beside a real API server |
//! | `injector` | admission reviews like those of the API server |
//! | `scheduler` | workflows in daprd, and sidecars that schedule and answer jobs, beside three replicas |
//! | `pace`, `quiet` | calls at a fixed rate; a wait until the machine is idle |
//! | `actors` | in a cluster: actors with real sidecars while their hosts are scaled and placement is disturbed |

#![allow(missing_docs, reason = "only the tests and the program of the package `e2e` use this library")]

pub mod actors;
mod credentials;
mod go_programs;
mod grpc;
mod hostile;
mod identities;
pub mod injector;
mod minimal_cluster;
pub mod operator;
mod pace;
pub mod placement;
mod pods;
mod quantiles;
mod quiet;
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
/// Limits for an idle service.
const IDLE_RSS_MIB: f64 = 15.0;
const IDLE_ANON_MIB: f64 = 8.0;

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
    /// Measure the injector: reviews of small, medium and large pods.
    Injector(injector::Options),
    /// Measure three replicas of the scheduler: workflows, cost of jobs, lateness, outages, many stored reminders.
    Scheduler(scheduler::Options),
    /// Measure sentry: certificates on open and on new connections, memory with many pods.
    Sentry(sentry::Options),
}

/// Measures and prints the table. Exceeded limits are marked there and are no error.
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

#[allow(clippy::cast_precision_loss, reason = "counts and KiB are far below 2^52")]
fn count_of(number: u64) -> f64 {
    number as f64
}

fn mib(kib: u64) -> f64 {
    count_of(kib) / 1024.0
}
