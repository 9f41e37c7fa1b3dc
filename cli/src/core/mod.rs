//! The plugin's pure logic: it evaluates the facts that were read from a cluster, and builds the output from them.
//! Nothing here does I/O or reads a clock.

pub mod actors;
pub mod aftermath;
pub mod app;
pub mod backup;
pub mod check;
pub mod explain;
pub mod facts;
pub mod graph;
pub mod health;
pub mod history;
pub mod jobs;
pub mod left_stores;
pub mod output;
pub mod proxy;
pub mod repository;
pub mod restart;
#[cfg(test)]
pub mod sample;
pub mod saved_values;
pub mod traffic;
pub mod trend;
pub mod usage;
pub mod version;
pub mod workflow;
