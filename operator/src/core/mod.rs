//! The operator's decisions: how an object is encoded, which sidecar receives it, which Service a workload gets,
//! which pods the watchdog evicts, how a Subscription is converted, which status a resource has.
//!
//! Pure: no I/O, clock, randomness or async. The modules above carry out the results.

pub mod advice;
pub mod api_kind;
pub mod app_configuration;
pub mod app_pod;
pub mod apps;
pub mod condition;
pub mod controller;
pub mod conversion;
pub mod crd_claim;
pub mod entry;
pub mod event_queue;
pub mod eviction;
pub mod frame;
pub mod go_encoder;
pub mod go_json;
pub mod index;
pub mod label_selector;
pub mod manifest;
pub mod object;
pub mod object_problem;
pub mod object_version;
pub mod old_roots;
pub mod old_versions;
pub mod owners;
pub mod pacing;
pub mod policy;
pub mod problem_events;
pub mod raw_json;
pub mod review;
pub mod secret_fetches;
pub mod secret_index;
pub mod service;
pub mod sidecar_version;
pub mod sidecars;
pub mod status_queue;
pub mod stranded;
pub mod template;
pub mod watchdog;

/// Time since the start of the process.
pub type Uptime = std::time::Duration;
