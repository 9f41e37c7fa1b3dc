//! The entry point of the kubectl plugin `kubectl dapr`. All its logic is in the library crate.

fn main() -> std::process::ExitCode {
    cli::run(option_env!("DAPRCP_COMMIT"))
}
