//! Tests of this crate through its public API.

mod founding;
mod leases;
mod members;
mod port;
mod replication;
mod rollouts;
mod storage;
mod support;
