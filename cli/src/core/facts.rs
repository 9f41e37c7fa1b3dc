//! What the plugin has read from a cluster, as plain values: objects, logs, metrics, and the answers of control plane
//! services and sidecars. The module `seen` has the result type that says why a fact could not be read.

pub mod backend;
pub mod certificate;
pub mod delivery;
pub mod event;
pub mod given_up;
pub mod identity;
pub mod log;
pub mod metrics;
pub mod object;
pub mod pod;
pub mod resource;
pub mod role;
pub mod seen;
pub mod service;
pub mod sidecar;
pub mod workload;
