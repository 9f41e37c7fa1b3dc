//! The `sentry` binary: reads its flags and runs the service.

use std::process::ExitCode;

use sentry::args::Args;

/// Default number of tokio worker threads: one for every two cores, and at most two. Two workers on two cores would
/// wake each other several times for each connection, which costs 5 % of the CPU time.
fn default_workers() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2).min(2))
}

fn main() -> ExitCode {
    runtime::set_commit(option_env!("DAPRCP_COMMIT"));
    let args: Args = runtime::args::parse("sentry");
    if let Err(error) = runtime::logging::init("dapr.sentry", &args.log) {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    tracing::info!(version = runtime::VERSION, commit = runtime::commit(), "starting Dapr sentry");
    let workers = args.capacity.worker_threads.unwrap_or_else(default_workers);
    match args.into_config(std::env::var("NAMESPACE").ok()) {
        Ok(config) => runtime::block_on(Some(workers), sentry::run(config)),
        Err(error) => {
            runtime::logging::fatal(&error.to_string());
            ExitCode::FAILURE
        }
    }
}
