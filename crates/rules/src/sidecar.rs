//! Reads and checks the `dapr.io/*` annotations of a pod that asks for a sidecar.
//!
//! The injector builds the sidecar from [`options`], and returns the findings of [`checks`] as admission warnings. This
//! crate's rules for workloads report the same findings, each with the code of a rule.

#![expect(missing_docs, reason = "fields have the names of the pod's fields and annotations")]

pub mod annotations;
pub mod app_id;
pub mod checks;
pub mod defaults;
pub mod env_list;
pub mod finding;
pub mod installed;
pub mod options;
pub mod parse;
pub mod pod;
pub mod reader;
pub mod value_type;
pub mod workload;

/// Port of the sidecar's HTTP API.
pub const HTTP_PORT: i32 = 3500;
/// The sidecar's port for health checks and metadata, on which it listens on all interfaces.
pub const PUBLIC_PORT: i32 = 3501;
/// Folder of the sidecar's own Unix sockets, as a path in its container.
pub const SOCKETS_PATH: &str = "/var/run/dapr-sockets";
/// Name of the volume with the sidecar's own Unix sockets.
pub const SOCKETS_VOLUME: &str = "dapr-unix-domain-socket";
/// Name of the volume with the sockets of pluggable components.
pub const COMPONENT_SOCKETS_VOLUME: &str = "dapr-components-unix-domain-socket";
/// Where the sidecar mounts the projected service account token with which it authenticates to sentry.
pub const TOKEN_PATH: &str = "/var/run/secrets/dapr.io/sentrytoken";
