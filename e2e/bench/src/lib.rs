//! Benchmarks: the services beside those of upstream, in one run on one machine.
//!
//! Each measurement starts a new process on a free port of the loopback interface and reads its CPU time and memory
//! from `/proc`. The load comes from the benchmark itself and is the same for both sides. Because it shares the cores
//! with the server, ratios are meaningful and absolute values are not.
//!
//! | module | contents |
//! |---|---|
//! | `sides`, `go_programs` | the release binaries of both sides; the programs in `e2e/bench/go` |
//! | `server`, `minimal_cluster`, `object` | a measured process; a real API server with a sentry; its objects |
//! | `tls`, `grpc`, `pods` | the CA, and TLS like that of sidecars; gRPC on plain HTTP/2; pods and their addresses |
//! | `load` | what the loads of all benchmarks share |
//! | `cost`, `quiet` | calls in a closed loop; how busy the machine was |
//! | `crowd` | many sidecars and their observations |
//! | `quantiles`, `report` | quantiles; the runs of both sides, and the table of results |
//! | `placement` | sidecars with streams that acknowledge at once, at placement and at the scheduler |
//! | `sentry` | clients that request certificates |
//! | `scheduler` | workflows in daprd, and sidecars that schedule and answer jobs, beside three replicas |
//! | `fleet` | all five services with thousands of sidecars, beside a real API server |
//! | `actors` | in a cluster: actors with real sidecars while their hosts are scaled and placement is disturbed |

#![allow(missing_docs, reason = "only the tests and the program of the package `e2e` use this library")]

pub mod actors;
mod cost;
mod crowd;
pub mod fleet;
pub mod go_programs;
mod grpc;
mod load;
mod minimal_cluster;
mod object;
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

use anyhow::Result;
use clap::{Args, Subcommand};
pub use sides::Comparison;

#[derive(Debug, Clone, Args)]
pub struct Bench {
    #[command(flatten)]
    pub comparison: Comparison,
    #[command(subcommand)]
    pub subject: Subject,
}

#[derive(Debug, Clone, Subcommand)]
pub enum Subject {
    /// Measure placement: sidecars connect, change their actor types and stay.
    Placement(placement::Options),
    /// Measure three replicas of the scheduler: workflows, cost of jobs, lateness, outages, many stored reminders.
    Scheduler(scheduler::Options),
    /// Measure sentry: certificates on open and on new connections.
    Sentry(sentry::Options),
    /// Measure all five services with thousands of sidecars: memory, idle CPU time, a cold start, restarts.
    Fleet(fleet::Options),
    /// Restart three schedulers with little CPU time, and measure until all sidecars are back.
    Storm(fleet::storm::Options),
    /// Run the simulated sidecars that `fleet` asks for on the standard input.
    #[command(hide = true)]
    FleetLoad,
}

/// Measures and prints the table. Fails if a result is missing, or if our service lost a stream or failed a call.
pub fn run(bench: &Bench) -> Result<()> {
    let Bench { comparison, subject } = bench;
    match subject {
        Subject::Placement(options) => placement::run(comparison, options),
        Subject::Scheduler(options) => scheduler::run(comparison, options),
        Subject::Sentry(options) => sentry::run(comparison, options),
        Subject::Fleet(options) => fleet::run(comparison, options),
        Subject::Storm(options) => fleet::storm::run(comparison, options),
        Subject::FleetLoad => fleet::run_load(),
    }
}
