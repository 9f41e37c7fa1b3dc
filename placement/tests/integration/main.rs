//! Tests of placement through its public API.

mod authorization;
mod blocked_types;
mod dissemination;
mod drain_116;
mod failover;
mod greedy_namespaces;
mod hostile_neighbours;
mod metric_names;
mod metrics_and_health;
mod mtls;
mod namespace_bounds;
mod processes;
mod replicas;
mod streams;
mod support;
mod timeouts;

use tokio::sync::Mutex;

/// Several clusters at once would delay each other's heartbeats, and followers campaign after 1.5 s of silence.
static ONE_CLUSTER: Mutex<()> = Mutex::const_new(());
