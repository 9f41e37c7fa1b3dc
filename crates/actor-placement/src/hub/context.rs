//! The options and handles that all parts of the hub share. The hub is the task that owns a replica's sidecar streams.

use std::sync::Arc;

use runtime::log_limiter::LogLimiter;
use tokio::sync::watch;

use super::Gate;
use crate::clock::Clock;
use crate::consensus::{Consensus, node_id};
use crate::core::Settings;
use crate::metrics::Metrics;

#[derive(Clone, Debug)]
pub struct HubOptions {
    /// Timeouts and size limits, which apply to every namespace.
    pub settings: Settings,
    /// Value of `--replicationFactor`: the virtual nodes per host on the sidecars' hash ring. It is sent with each
    /// table.
    pub replication_factor: i64,
    /// Number of replicas in `--initial-cluster`.
    pub replicas: usize,
}

/// What the service provides to the hub.
pub struct HubParts {
    /// Which sidecar protocols this replica may currently serve.
    pub gate: watch::Receiver<Gate>,
    pub consensus: Consensus,
    pub clock: Clock,
    pub metrics: Metrics,
}

pub(super) struct Context {
    pub options: HubOptions,
    pub consensus: Consensus,
    pub clock: Clock,
    pub metrics: Metrics,
    /// Limits the log lines that each namespace can cause.
    pub log_limiter: LogLimiter<Arc<str>>,
}

impl Context {
    pub fn new(options: HubOptions, parts: HubParts) -> Arc<Self> {
        let HubParts { consensus, clock, metrics, gate: _ } = parts;
        Arc::new(Self { options, consensus, clock, metrics, log_limiter: LogLimiter::default() })
    }

    /// Number of this replica in [`StreamId`](crate::core::StreamId).
    pub fn me(&self) -> u64 {
        node_id(self.consensus.name())
    }
}
