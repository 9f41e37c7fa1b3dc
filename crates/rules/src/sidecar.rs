//! A pod that asks for a sidecar: its annotations, how they are read, and what can be wrong with them.
//!
//! The injector builds the sidecar from [`options`] and reports the findings of [`checks`]. The rules about workloads
//! give a code to the same findings.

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
/// Port for health and metadata, on all interfaces.
pub const PUBLIC_PORT: i32 = 3501;
/// Folder with the Unix sockets, in the sidecar's container.
pub const SOCKETS_PATH: &str = "/var/run/dapr-sockets";
/// Volume with the sidecar's own Unix sockets.
pub const SOCKETS_VOLUME: &str = "dapr-unix-domain-socket";
/// Volume with the sockets of pluggable components.
pub const COMPONENT_SOCKETS_VOLUME: &str = "dapr-components-unix-domain-socket";
/// Mount path of the token for sentry, in the sidecar.
pub const TOKEN_PATH: &str = "/var/run/secrets/dapr.io/sentrytoken";
