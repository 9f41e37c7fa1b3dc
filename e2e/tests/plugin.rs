//! `kubectl dapr` on a cluster with healthy and broken apps.

pub mod compat_broken_apps;
pub mod compat_check;
pub mod compat_failing_apps;
pub mod compat_restart;
pub mod compat_stat;
pub mod compat_stuck_workflows;
