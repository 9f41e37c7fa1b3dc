//! What all services share as processes: flags, logs, health, metrics, tasks, shutdown and access to the API
//! server.
//!
//! A service's `main.rs` parses flags ([`args::parse`]), starts logging ([`logging::init`]) and calls [`block_on`].
//! Its `lib.rs` fills a [`TaskSet`] and waits in [`TaskSet::until_shutdown`].
//!
//! # Example
//!
//! A service that answers probes until SIGTERM:
//!
//! ```no_run
//! use runtime::args::{HealthArgs, LogArgs};
//! use runtime::health::Health;
//! use runtime::{BoxError, TaskSet, admin};
//!
//! #[derive(clap::Parser)]
//! struct Args {
//!     #[command(flatten)]
//!     health: HealthArgs,
//!     #[command(flatten)]
//!     log: LogArgs,
//! }
//!
//! async fn run(args: Args) -> Result<(), BoxError> {
//!     runtime::logging::init("dapr.example", &args.log)?;
//!     let (mut tasks, health) = (TaskSet::new(), Health::new());
//!     let serving = health.target("example");
//!     let listener = admin::listen(&args.health.healthz_listen_address, args.health.healthz_port).await?;
//!     tasks.spawn("example.health", |stop| admin::serve_health(listener, health, axum::Router::new(), stop));
//!     serving.ready();
//!     Ok(tasks.until_shutdown(std::time::Duration::from_secs(5)).await?)
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     runtime::block_on(None, run(runtime::args::parse("example")))
//! }
//! ```

pub mod admin;
pub mod args;
mod backoff;
mod commit;
pub mod events;
pub mod health;
mod kube_client;
pub mod lease;
pub mod logging;
pub mod metrics;
pub mod resolv_conf;
pub mod resources;
mod tasks;

pub use backoff::Backoff;
pub use client_limits::log_limiter;
pub use commit::{commit, set_commit};
pub use kube_client::{KubeConfigError, kube_client, kube_client_with_observer, kube_client_without_retries};
pub use tasks::{BoxError, TaskError, TaskSet, block_on, raise_open_file_limit};
pub use tokio_util::sync::CancellationToken;

/// Time in which a change of a Service reaches kube-proxy. No pod can see when it has. A sidecar that is sent to a pod
/// that has just ended waits 20 s, so a pod that must stop keeps its streams for this long.
pub const PROXY_DELAY: std::time::Duration = std::time::Duration::from_secs(3);

/// Version of this control plane, which is that of the Dapr runtime that it belongs to.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The text of an error and of all its causes. Some errors end with the text of their cause, which is not repeated.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.ends_with(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

/// Name of this machine, which in a pod is that of the pod. Empty if the kernel does not tell it.
pub fn hostname() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    name.trim().to_owned()
}

/// The process runs as root, which Dapr's services refuse in Kubernetes.
#[derive(Debug, thiserror::Error)]
#[error(
    "effective user id is 0: run the container as another user, or set DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK=true"
)]
pub struct RunsAsRoot;

/// `is_allowed`: whether the environment allows root.
pub fn refuse_root(is_allowed: bool) -> Result<(), RunsAsRoot> {
    if is_root() && !is_allowed { Err(RunsAsRoot) } else { Ok(()) }
}

/// False if the kernel does not tell the user.
pub fn is_root() -> bool {
    effective_user() == Some(0)
}

/// Effective user id; `None` if the kernel does not tell it.
fn effective_user() -> Option<u32> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    #[derive(Debug, thiserror::Error)]
    #[error("{text}")]
    struct Failed {
        text: &'static str,
        #[source]
        cause: Option<Box<Failed>>,
    }

    #[test]
    fn each_cause_is_named_once() {
        let error = ["refused", "cannot connect: refused", "no answer"]
            .into_iter()
            .fold(None, |cause, text| Some(Box::new(Failed { text, cause })));
        assert_eq!(super::error_chain(&error.expect("the last one")), "no answer: cannot connect: refused");
    }

    #[test]
    fn the_effective_user_is_known_here() {
        assert!(super::effective_user().is_some());
    }
}
