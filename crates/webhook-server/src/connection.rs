//! Tracks the phase of each HTTP connection and the task that serves it, so that the server can close connections that
//! time out or must make room for new ones.

use std::sync::{Arc, OnceLock};

use client_limits::Permit;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::counters::Counters;
use crate::phase::Phase;

/// All connections of a server.
pub type Connections = client_limits::Limiter<Phase, AbortHandle>;

/// A connection that counts against the limits until the last clone is dropped.
#[derive(Clone)]
pub struct Connection {
    shared: Arc<Shared>,
}

struct Shared {
    permit: Permit<Phase, AbortHandle>,
    counters: Counters,
    task: OnceLock<AbortHandle>,
}

impl Connection {
    pub fn new(permit: Permit<Phase, AbortHandle>, counters: Counters) -> Self {
        counters.connections.inc();
        Self { shared: Arc::new(Shared { permit, counters, task: OnceLock::new() }) }
    }

    /// Registers the task that serves this connection. It is aborted when the connection must be closed.
    pub fn served_by(&self, task: AbortHandle) {
        self.shared.permit.set_handle(task.clone());
        let _set_once = self.shared.task.set(task);
    }

    /// The task that serves the connection.
    pub fn task(&self) -> Option<AbortHandle> {
        self.shared.task.get().cloned()
    }

    pub fn enter(&self, phase: Phase) {
        self.shared.permit.set_activity(phase);
    }

    pub fn is_idle(&self) -> bool {
        matches!(self.shared.permit.activity(), Some((Phase::Idle, _)))
    }

    /// Records that the headers of a request have been read. Returns when the request's first byte arrived.
    pub fn head_read(&self) -> Instant {
        let began = self.shared.permit.activity().map_or_else(Instant::now, |(_, since)| since);
        self.enter(Phase::Body);
        began
    }

    /// Records that the client sent `bytes`. On an idle connection they begin a new request.
    pub fn received(&self, bytes: &[u8]) {
        if !bytes.is_empty() && self.is_idle() {
            self.enter(Phase::Head);
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.counters.connections.dec();
    }
}
