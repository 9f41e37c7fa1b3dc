//! Tests of this crate through its public API.

mod bootstrap;
mod durable;
mod formats;
mod hostile_log;
mod journal;
mod leases;
mod members;
mod port;
mod replication;
mod restores;
mod rollouts;
mod slow_disks;
mod storage;
mod support;
mod torn;
