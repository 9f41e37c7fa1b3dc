//! Tests of placement through its public API.

mod authorization;
mod blocked_types;
mod dissemination;
mod drain_116;
mod failover;
mod formats;
mod hostile_neighbours;
mod leased_hosts;
mod long_drains;
mod metric_names;
mod metrics_and_health;
mod mtls;
mod namespace_bounds;
mod new_types;
mod processes;
mod replicas;
mod streams;
mod support;
mod timeouts;
