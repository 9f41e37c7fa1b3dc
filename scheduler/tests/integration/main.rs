//! Tests of the scheduler through its public API.

mod authorization;
mod backup;
mod damage;
mod dispatch;
mod formats;
mod inspection;
mod ipv6;
mod kv;
mod members;
mod metric_names;
mod placement;
mod process;
mod program;
mod purity;
mod recorded;
mod recovery;
mod server;
mod service;
mod sidecar;
mod upgrade;
mod volume;

use tokio::sync::Mutex;

/// Several clusters at once would delay each other's heartbeats.
static ONE_CLUSTER: Mutex<()> = Mutex::const_new(());
