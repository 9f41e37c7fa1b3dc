//! The `scheduler` binary: reads its flags and runs the service, or one of its commands.

use std::process::ExitCode;

use identity::server::spawn_handshake_threads;
use scheduler::args::{Args, Environment};
use scheduler::backup::Command;

const COMMANDS: &str = "`scheduler backup` and `scheduler restore` save and restore all jobs, and `scheduler repair` \
    repairs the store of a replica. Each has its own --help.";

/// The default number of worker threads. A job passes through many tasks, and tokio would wake a second worker at most
/// of these steps, which costs more CPU time and latency than its help saves.
const WORKER_THREADS: usize = 1;
/// The default number of threads for the TLS handshakes of sidecars.
const HANDSHAKE_THREADS: usize = 2;

#[derive(clap::Parser)]
#[command(name = "scheduler", after_help = COMMANDS)]
struct Line {
    #[command(flatten)]
    args: Args,
}

fn main() -> ExitCode {
    runtime::set_commit(option_env!("DAPRCP_COMMIT"));
    if let Some(command) = Command::of_process() {
        return command.run();
    }
    let Line { args } = runtime::args::parse("scheduler");
    if let Err(error) = runtime::logging::init("dapr.scheduler", &args.log) {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    let workers = args.capacity.worker_threads;
    match args.into_config(&Environment::read()) {
        Ok(config) => runtime::block_on(workers.or(Some(WORKER_THREADS)), async {
            spawn_handshake_threads(workers.unwrap_or(HANDSHAKE_THREADS))?;
            scheduler::run(config).await
        }),
        Err(error) => {
            runtime::logging::fatal(&error.to_string());
            ExitCode::FAILURE
        }
    }
}
