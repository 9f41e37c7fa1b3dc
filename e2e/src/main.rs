//! The program `e2e`.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Command as Program, ExitCode};

use anyhow::{Context, Result};
use clap::Parser;
use cluster::lock::ClusterLock;
use cluster::{Cluster, up};
use e2e::args::{Arguments, Command, exit_code};
use e2e::{quickstart, suite};
use programs::cache::Cache;
use programs::progress;

fn main() -> ExitCode {
    progress::start();
    exit_code(run(Arguments::parse().command))
}

fn run(command: Command) -> Result<bool> {
    match command {
        Command::Up(options) => {
            let cluster = up::up(&options)?;
            println!("export KUBECONFIG={}", cluster.kubeconfig().display());
            Ok(true)
        }
        Command::Run(options) => {
            let cluster = up::up(&options)?;
            let works = quickstart::run(&cluster)?;
            Ok(quickstart::check(&cluster)? && works)
        }
        Command::Test(options) => suite::start(&options),
        Command::Unit => suite::unit::run_alone(),
        Command::Actors(options) => {
            let _lock = ClusterLock::acquire()?;
            bench::actors::run(&Cluster::current()?, &options).map(|()| true)
        }
        Command::Down => up::down().map(|()| true),
        Command::Status => {
            // A reader like `head` may close the pipe early.
            let _ = writeln!(std::io::stdout(), "{}", up::status()?);
            Ok(true)
        }
        Command::Build => {
            up::fill_cache()?;
            println!("everything is in {}", Cache::of_user()?.root().display());
            Ok(true)
        }
        Command::Bench(options) => bench::run(&options).map(|()| true),
        Command::Kubectl { arguments } => {
            become_program(&mut Cluster::current()?.kubectl_command(arguments)).map(|()| true)
        }
        Command::Engine { arguments } => {
            become_program(Cluster::current()?.nodes()?.engine.command().args(arguments)).map(|()| true)
        }
        Command::Helm { arguments } => become_program(Cluster::current()?.helm().args(arguments)).map(|()| true),
    }
}

/// Replaces this process by the program, which then has the terminal and determines the exit code.
fn become_program(program: &mut Program) -> Result<()> {
    Err(program.exec()).with_context(|| format!("start {}", program.get_program().display()))
}
