//! The injector's binary. It reads flags and environment variables, sets up logging, and runs the webhook. With
//! `explain` as the first argument, it runs that offline command instead.

use std::process::ExitCode;

use injector::args::{Args, Environment};

fn main() -> ExitCode {
    runtime::set_commit(option_env!("DAPRCP_COMMIT"));
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "explain") {
        return injector::explain::run(std::env::args_os().skip(1));
    }
    let args: Args = runtime::args::parse("injector");
    let log = args.log.clone();
    runtime::block_on(args.capacity.worker_threads, async move {
        runtime::logging::init("dapr.injector", &log)?;
        tracing::info!(version = runtime::VERSION, commit = runtime::commit(), "starting Dapr sidecar injector");
        let environment = Environment {
            variable: &|name| std::env::var(name).ok(),
            resolv_conf: &|| std::fs::read_to_string("/etc/resolv.conf"),
        };
        injector::run(args.into_config(&environment)?).await
    })
}
