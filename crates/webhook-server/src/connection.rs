//! Tracks what each connection is doing, and which task serves it.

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

    /// `task` is aborted when the connection must be closed.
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

    /// The headers of a request were read. Returns when its first byte arrived.
    pub fn head_read(&self) -> Instant {
        let began = self.shared.permit.activity().map_or_else(Instant::now, |(_, since)| since);
        self.enter(Phase::Body);
        began
    }

    /// The client sent `bytes`. If the connection was idle, a request begins.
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
