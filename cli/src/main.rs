//! `kubectl dapr`.

fn main() -> std::process::ExitCode {
    cli::run(option_env!("DAPRCP_COMMIT"))
}
