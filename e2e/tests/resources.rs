//! The operator: resources are admitted and reach sidecars, and workloads get their Services.

pub mod admit_mistakes;
pub mod admit_subscriptions;
pub mod compat_canary;
pub mod compat_crds;
pub mod compat_hot_reload;
pub mod compat_hot_reload_older;
pub mod compat_resources;
pub mod compat_workloads;
pub mod watch_faults;
