//! Tests of the scheduler through its public API.

mod authorization;
mod dispatch;
mod ipv6;
mod kv;
mod members;
mod metric_names;
mod process;
mod purity;
mod recorded;
mod server;
mod service;
mod sidecar;
mod upgrade;

use tokio::sync::Mutex;

/// Several clusters at once would delay each other's heartbeats.
static ONE_CLUSTER: Mutex<()> = Mutex::const_new(());
