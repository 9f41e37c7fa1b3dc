//! The kubectl plugin `kubectl dapr`, which reports whether Dapr is healthy, what is wrong, and why. The user manual is
//! `docs/kubectl-dapr.md`.
//!
//! `commands` dispatches the subcommands. The modules beside it do the I/O: they gather facts about the cluster through
//! `cluster`, `collection` and `forward`. `core` evaluates those facts without I/O, and describes the result as tables
//! and notes, which are printed to the terminal or rendered as web pages by `ui`.

pub mod analyze;
mod apps;
mod args;
mod backup;
mod check;
mod cluster;
mod collection;
mod commands;
mod complete;
mod connection;
mod control_plane;
mod core;
mod deadline;
mod failure;
mod forward;
mod health;
mod inventory;
mod jobs;
mod kubeconfig;
mod restart;
mod surroundings;
mod traffic;
mod ui;
mod workflows;

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _};

use crate::core::output::exit_code::ERROR;

/// Parses the process's arguments, runs the command and returns its exit code. `commit` is the Git commit of this
/// build, which `--version` shows.
pub fn run(commit: Option<&str>) -> ExitCode {
    let commit = commit.filter(|commit| !commit.is_empty()).unwrap_or("unknown");
    let version = format!("{} (commit {commit})", env!("CARGO_PKG_VERSION"));
    let matches = args::Args::command().version(&version).get_matches();
    let args = args::Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let outcome = tokio::runtime::Runtime::new().map_err(anyhow::Error::from).and_then(|runtime| {
        let outcome = runtime.block_on(commands::run(args, version));
        // Do not wait for blocking tasks: a DNS lookup may still be running after the deadline.
        runtime.shutdown_background();
        outcome
    });
    ExitCode::from(outcome.unwrap_or_else(|error| {
        eprintln!("error: {}", core::output::words::printable(&format!("{error:#}")));
        ERROR
    }))
}
