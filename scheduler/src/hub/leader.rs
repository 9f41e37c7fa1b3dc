//! The state that the hub, the task that owns a replica's job streams, keeps only while this replica is the leader.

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
    /// The replicas that have reported all their streams to this leader. A replica stays in the set if it is lost
    /// later, because the dispatcher already knows its deliveries in flight.
    pub(super) reported: BTreeSet<u64>,
    /// Followers that have reported all their streams, but not yet their clock. They move to `reported` once they have,
    /// so that a leader with a wrong clock is outvoted before it delivers jobs by that clock.
    pub(super) announced: BTreeSet<u64>,
    /// The uptime at which the followers are next asked for their clocks and volumes.
    pub(super) next_survey: Duration,
    /// Decides which replicas are in the list for sidecars.
    pub(super) hosts: Hosts,
    /// Rate-limits the warnings about jobs whose last attempt has failed, per namespace.
    pub(super) log: LogLimiter<Arc<str>>,
}
