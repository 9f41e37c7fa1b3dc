//! The process infrastructure that all services share: flags, logs, health, metrics, tasks, shutdown and access to the
//! Kubernetes API server.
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

/// Time allowed for a change of a Service to reach kube-proxy, which a pod cannot observe. A stopping pod keeps its
/// streams open for this long, because a sidecar that reconnects and is routed to a pod that has just ended waits 20 s.
pub const PROXY_DELAY: std::time::Duration = std::time::Duration::from_secs(3);

/// Version of this control plane, which is that of the Dapr runtime that it belongs to.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Formats an error and all its causes, separated by colons. A cause is skipped if the text so far already ends with
/// it.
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

/// Returns the hostname, which in Kubernetes is the pod's name. Empty if it cannot be read from `/proc`.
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

/// Fails if the process runs as root, unless `is_allowed` says that the environment permits it.
pub fn refuse_root(is_allowed: bool) -> Result<(), RunsAsRoot> {
    if is_root() && !is_allowed { Err(RunsAsRoot) } else { Ok(()) }
}

/// Whether the effective user is root. False if the user cannot be read from `/proc`.
pub fn is_root() -> bool {
    effective_user() == Some(0)
}

/// Returns the effective user id, or `None` if it cannot be read from `/proc`.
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
