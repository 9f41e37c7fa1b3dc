//! Tests of the injector through its public API.
#![allow(clippy::unwrap_used, clippy::panic, reason = "helpers of tests")]

mod advice;
mod ca_bundle;
mod cluster;
mod configuration;
mod defaults;
mod documentation;
mod events;
mod explain;
mod golden;
mod job_streams;
mod keepalive;
mod large_patches;
mod lease;
mod memory;
mod native;
mod owners;
mod properties;
mod repairs;
mod serving;
mod strict;
mod support;
mod webhook;
