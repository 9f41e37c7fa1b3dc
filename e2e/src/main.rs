//! The program `e2e`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use e2e::args::{Arguments, Command};
use e2e::suite;
use programs::progress;
use quickstart::commands::exit_code;

fn main() -> ExitCode {
    progress::start();
    exit_code(run(Arguments::parse().command))
}

fn run(command: Command) -> Result<bool> {
    match command {
        Command::Cluster(command) => command.run(),
        Command::Test(_) => suite::start(),
        Command::Unit => suite::unit::run_alone(),
        Command::Bench(options) => bench::run(&options).map(|()| true),
    }
}
