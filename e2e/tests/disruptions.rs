//! Pods, nodes and the API server fail or are scaled while applications work.

pub mod compat_disruption;
pub mod compat_long_outages;
pub mod compat_members;
pub mod compat_nodes;
pub mod compat_outage;
pub mod watch_disruption;
