//! The operator's decisions: how an object is encoded, which sidecar receives it, which Service a workload gets, which
//! pods the watchdog evicts, how a Subscription is converted, which status a resource has.
//!
//! This code is pure: it has no I/O, clock, randomness or async. The modules outside `core` carry out its results.

pub mod api_kind;
pub mod conversion;
pub mod distribution;
pub mod encoding;
pub mod eviction;
pub mod reporting;
pub mod service;

/// Time since the start of the process.
pub type Uptime = std::time::Duration;
