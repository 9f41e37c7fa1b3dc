//! The decisions of the command `restart`: which workloads have an outdated sidecar, which of them can be restarted
//! safely, and whether a restart has succeeded.
//!
//! A running sidecar is compared with the one that the injector adds to a new pod in a dry run. So nothing here needs
//! to know how the injector builds a sidecar.

pub mod controller;
pub mod plan;
pub mod reloads;
pub mod rollout;
pub mod sidecar;
pub mod target;
#[cfg(test)]
mod tests;
