//! Tests of this crate through its public API.

mod durable;
mod formats;
mod founding;
mod hostile_log;
mod journal;
mod leases;
mod members;
mod port;
mod replication;
mod rollouts;
mod storage;
mod support;
mod torn;
