//! What the loads of all benchmarks share.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};

/// How long a service or stream is idle before its memory is measured.
pub(crate) const IDLE: Duration = Duration::from_secs(10);
/// Namespace and app id of the sidecars at placement and at the scheduler.
pub(crate) const NAMESPACE: &str = "default";
pub(crate) const APP_ID: &str = "bench";

/// One thread, because the server needs the other core.
pub(crate) fn load_runtime() -> Result<Runtime> {
    Builder::new_current_thread().enable_all().build().context("start the load's runtime")
}

/// Raises the limit of open files for this process and the services that it starts.
pub(crate) fn allow_files(wanted: usize) -> Result<()> {
    let wanted = u64::try_from(wanted)?;
    let mut limit = getrlimit(Resource::Nofile);
    let max = limit.maximum.unwrap_or(u64::MAX);
    ensure!(max >= wanted, "{max} files may be open (`ulimit -Hn`), but this load needs {wanted}");
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        setrlimit(Resource::Nofile, limit).with_context(|| format!("allow {wanted} open files"))?;
    }
    Ok(())
}
