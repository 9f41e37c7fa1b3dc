//! The commands that read a cluster, run as a user runs them, with a mock of the API server and of the pods behind it.
//! `e2e/tests/plugin/compat_check.rs` runs them on a real cluster.
#![allow(clippy::unwrap_used, clippy::panic, reason = "helpers of tests")]

mod api_server;
mod apps;
mod backup;
mod browser;
mod chromium;
mod connection;
mod describe;
mod errors;
mod habits;
mod restart;
mod shop;

use std::process::Command;

fn dapr() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kubectl-dapr"));
    command.env_clear();
    command
}

/// The exit code, and all output with single spaces between the columns of tables.
fn run(command: &mut Command) -> (i32, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "))
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    let missing: Vec<_> = parts.iter().filter(|part| !text.contains(**part)).collect();
    assert!(missing.is_empty(), "{missing:#?} not in:\n{text}");
}
