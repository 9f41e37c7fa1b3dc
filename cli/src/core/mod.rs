//! Decisions: what the facts about a cluster mean, and how they are told. Nothing here does I/O or reads a clock.

pub mod actors;
pub mod app;
pub mod backup;
pub mod check;
pub mod explain;
pub mod facts;
pub mod graph;
pub mod health;
pub mod jobs;
pub mod output;
pub mod proxy;
pub mod repository;
pub mod restart;
#[cfg(test)]
pub mod sample;
pub mod traffic;
pub mod usage;
pub mod version;
pub mod workflow;
