//! The `operator` binary. It runs the operator, or a step of a chart upgrade if the first argument is `upgrade`.

use std::process::ExitCode;

use operator::args::Args;
use operator::upgrade;

#[derive(clap::Parser)]
#[command(name = "operator", after_help = upgrade::HELP)]
struct Line {
    #[command(flatten)]
    args: Args,
}

fn main() -> ExitCode {
    runtime::set_commit(option_env!("DAPRCP_COMMIT"));
    if let Some(command) = upgrade::Command::of_process() {
        return command.run();
    }
    let Line { args } = runtime::args::parse("operator");
    runtime::block_on(args.capacity.worker_threads, async move {
        runtime::logging::init("dapr.operator", args.log())?;
        let config = args.into_config(|name| std::env::var(name).ok())?;
        operator::run(config).await
    })
}
