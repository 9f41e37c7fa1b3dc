//! The commands of `e2e` that need neither the tests nor the benchmarks.

use std::process::ExitCode;

use clap::Parser;
use quickstart::commands::{Command, exit_code};

fn main() -> ExitCode {
    programs::progress::start();
    exit_code(Command::parse().run())
}
