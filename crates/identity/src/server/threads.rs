//! Threads for the handshakes of a crowd of clients. With them, a service that has one worker thread can use more cores
//! while the crowd connects, and its worker stays free for Raft and the probes.

use std::io;
use std::sync::OnceLock;

use tokio::runtime::{Builder, Handle, Runtime};

static THREADS: OnceLock<Runtime> = OnceLock::new();

/// Starts `count` threads for the listeners that [ask for them](super::Incoming::on_handshake_threads). Only the first
/// call has an effect.
pub fn spawn_handshake_threads(count: usize) -> io::Result<()> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(count).thread_name("handshake").on_thread_start(lower_priority).enable_time();
    THREADS.set(builder.build()?).unwrap_or_else(Runtime::shutdown_background);
    Ok(())
}

pub(super) fn handle() -> Option<&'static Handle> {
    THREADS.get().map(Runtime::handle)
}

/// Lowers the priority of the calling thread. When CPU time is short, it gets about a tenth of a busy worker's share.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(10) {
        tracing::debug!(%error, "priority of a thread for handshakes cannot be lowered");
    }
}
