//! Tests of the operator through its public API.
#![allow(clippy::unwrap_used, clippy::panic, reason = "test helpers; a failure is the test's")]

mod api;
mod api_server_failures;
mod authorization;
mod cluster;
mod conditions;
mod crd;
mod evictions;
mod golden;
mod metric_names;
mod old_roots;
mod owners;
mod reports;
mod schemas;
mod services;
mod sidecar_state;
mod sim;
mod support;
mod trials;
mod uninjected_pods;
mod watchdog;
mod webhook;
