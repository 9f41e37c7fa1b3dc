//! The quick start (`make run`), apart from the tests and benchmarks, so that it compiles neither.
//!
//! | module | contents |
//! |---|---|
//! | `commands` | the commands of `e2e` that start, use and stop the cluster |
//! | `tour`, `without_pods` | what `make run` tries and prints, with and without containers |
//! | `applications` | applies the acceptance manifests, and starts the samples with their sidecars |
//! | `building_blocks`, `jobs`, `workflows` | calls of the samples |
//! | `table`, `services`, `metrics` | the printed tables |

#![allow(missing_docs, reason = "only the tests and the program of the package `e2e` use this library")]

pub mod applications;
mod building_blocks;
pub mod commands;
pub mod jobs;
pub mod metrics;
pub mod services;
mod table;
mod tour;
mod without_pods;
pub mod workflows;

pub use tour::{run, test_blocks, test_sidecar};
