//! What the hub keeps while this replica leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use runtime::log_limiter::LogLimiter;

use super::reads::Reads;
use crate::core::{Dispatcher, Hosts};

/// State that lasts as long as a leadership.
pub struct Leader {
    pub term: u64,
    pub dispatcher: Dispatcher,
    pub reads: Reads,
    /// Replicas that have reported all their streams. If one is lost later, the dispatcher knows what was under way.
    pub(super) reported: BTreeSet<u64>,
    /// Those that will count as such with their clock. An outvoted leader must deliver nothing by its own.
    pub(super) announced: BTreeSet<u64>,
    /// The uptime at which the followers are asked for their reports.
    pub(super) next_survey: Duration,
    pub(super) hosts: Hosts,
    /// For jobs that are given up, by namespace.
    pub(super) log: LogLimiter<Arc<str>>,
}
