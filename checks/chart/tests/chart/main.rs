//! The chart: its definitions, and its objects as a real Helm renders them.
//!
//! The tests run the Helm that `HELM` names, or else the one of the local cluster. Go downloads upstream's charts. The
//! chart is rendered for Kubernetes 1.30, the oldest supported version.
#![allow(clippy::panic, clippy::unwrap_used, reason = "helpers of tests fail as the tests do")]

/// A text with the version of the runtime after its first part.
macro_rules! versioned {
    ($before:literal $(, $after:literal)?) => {
        concat!($before, env!("CARGO_PKG_VERSION") $(, $after)?)
    };
}

mod acceptance;
mod alerts;
mod arguments;
mod authority;
mod backup;
mod behaviours;
mod cluster;
mod dashboards;
mod defaults;
mod definitions;
mod documents;
mod explain;
mod hardening;
mod hooks;
mod leftovers;
mod monitoring;
mod network;
mod notes;
mod objects;
mod one_owner;
mod platforms;
mod render;
mod scheduler_placement;
mod upgrades;
mod upstream;
mod upstream_chart;
mod values;
