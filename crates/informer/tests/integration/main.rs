//! Tests of the informer against a simulated API server.
#![allow(clippy::unwrap_used, reason = "test helpers; a failure is the test's")]

mod api_server_failures;
mod random_failures;
mod read_cache;
mod rig;
