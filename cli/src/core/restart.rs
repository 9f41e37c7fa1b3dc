//! `restart`: which workloads have an outdated sidecar, which of them may be restarted, and how a restart went.
//!
//! What a sidecar should be is the injector's answer to a dry run, so nothing here knows how one is made.

pub mod controller;
pub mod plan;
pub mod reloads;
pub mod rollout;
pub mod sidecar;
pub mod target;
#[cfg(test)]
mod tests;
