//! Decisions: what the facts about a cluster mean, and how they are told. Nothing here does I/O or reads a clock.

pub mod actors;
pub mod app;
pub mod backup;
pub mod certificate;
pub mod check;
pub mod delivery;
pub mod event;
pub mod exit_code;
pub mod explain;
pub mod given_up;
pub mod graph;
pub mod health;
pub mod jobs;
pub mod log;
pub mod manual;
pub mod mask;
pub mod metrics;
pub mod object;
pub mod pod;
pub mod proxy;
pub mod repository;
pub mod resource;
pub mod restart;
pub mod role;
#[cfg(test)]
pub mod sample;
pub mod seen;
pub mod service;
pub mod sidecar;
pub mod traffic;
pub mod usage;
pub mod version;
pub mod view;
pub mod words;
pub mod workflow;
pub mod workload;
