//! `kubectl dapr`: whether Dapr is healthy, what is wrong, and why. `docs/kubectl-dapr.md` is for users.
//!
//! `commands` runs a command. The modules beside it gather facts through `cluster`, `collection` and `forward`;
//! `core` judges them and describes the result, which the terminal and `ui` render.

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

/// Runs the command of the process's arguments. `commit`: of this build, for `--version`.
pub fn run(commit: Option<&str>) -> ExitCode {
    let commit = commit.filter(|commit| !commit.is_empty()).unwrap_or("unknown");
    let version = format!("{} (commit {commit})", env!("CARGO_PKG_VERSION"));
    let matches = args::Args::command().version(&version).get_matches();
    let args = args::Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let outcome = tokio::runtime::Runtime::new().map_err(anyhow::Error::from).and_then(|runtime| {
        let outcome = runtime.block_on(commands::run(args, version));
        // A look-up of a name may outlast the deadline.
        runtime.shutdown_background();
        outcome
    });
    ExitCode::from(outcome.unwrap_or_else(|error| {
        eprintln!("error: {}", core::output::words::printable(&format!("{error:#}")));
        ERROR
    }))
}
