//! The commands that start, use and stop the cluster.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Command as Program, ExitCode};

use anyhow::{Context, Result};
use clap::Parser;
use cluster::lock::ClusterLock;
use cluster::mode::Mode;
use cluster::options::Up;
use cluster::{Cluster, up};
use programs::cache::Cache;

use crate::{tour, without_pods};

#[derive(Debug, Parser)]
#[command(name = "e2e", bin_name = "e2e")]
pub enum Command {
    /// Start the cluster with backends, images and chart, or update the running one.
    Up(Up),
    /// Like `up`, then apply the acceptance manifests, test every building block and print the results.
    Run(Up),
    /// Stop the cluster and remove everything that belongs to it.
    Down,
    /// Show the running parts, their logs and addresses.
    Status,
    /// Fill the cache: build and download what `up` needs by default and this repository lacks.
    Build,
    /// Run kubectl in the cluster: `e2e kubectl -- get pods -A`.
    Kubectl {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run the Docker or Podman that has the nodes: `e2e engine -- exec -it dapr-e2e-worker bash`.
    Engine {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run Helm in the cluster: `e2e helm -- list -A`.
    Helm {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
}

impl Command {
    /// Returns whether the command has succeeded.
    pub fn run(self) -> Result<bool> {
        match self {
            Self::Up(options) => println!("export KUBECONFIG={}", up::up(&options)?.kubeconfig().display()),
            Self::Run(options) => {
                let lock = ClusterLock::acquire()?;
                let cluster = up::up_with_lock(&options, &lock)?;
                if cluster.mode() == Mode::Processes {
                    return without_pods::run(&cluster).map(|()| !is_ci());
                }
                let works = tour::run_patiently(&cluster)?;
                return Ok(tour::check(&cluster)? && works);
            }
            Self::Down => up::down()?,
            // A reader like `head` may close the pipe early.
            Self::Status => drop(writeln!(std::io::stdout(), "{}", up::status()?)),
            Self::Build => {
                up::fill_cache()?;
                println!("everything is in {}", Cache::of_user()?.root().display());
            }
            Self::Kubectl { arguments } => become_program(&mut Cluster::current()?.kubectl_command(arguments))?,
            Self::Engine { arguments } => {
                become_program(Cluster::current()?.nodes()?.engine.command().args(arguments))?;
            }
            Self::Helm { arguments } => become_program(Cluster::current()?.helm().args(arguments))?,
        }
        Ok(true)
    }
}

/// Whether nobody reads the output of a run that passes. It must then leave nothing out.
pub fn is_ci() -> bool {
    std::env::var("CI").is_ok_and(|value| !value.is_empty() && value != "false")
}

/// `outcome`: whether a command succeeded, or the error to print.
pub fn exit_code(outcome: anyhow::Result<bool>) -> ExitCode {
    match outcome.inspect_err(|error| eprintln!("e2e: {error:#}")) {
        Ok(true) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

/// Replaces this process by the program, which then has the terminal and determines the exit code.
fn become_program(program: &mut Program) -> Result<()> {
    Err(program.exec()).with_context(|| format!("start {}", program.get_program().display()))
}
