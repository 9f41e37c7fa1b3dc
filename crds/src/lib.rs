//! The seven custom resources of the API group `dapr.io`.
//!
//! The chart's CRDs are generated from these types: `definition` builds them, and the binary `crdgen` writes the files.
//! A test of the chart lists all differences from upstream's CRDs (docs/compatibility/crds.md). The same declarations
//! tell the operator which JSON sidecars expect: see [`go`].

pub mod component;
pub mod configuration;
mod declare;
pub mod definition;
pub mod go;
pub mod http_endpoint;
pub mod mcp_server;
pub mod name_value_pair;
pub mod resiliency;
mod schema;
mod status;
pub mod subscription;
pub mod values;
pub mod workflow_access_policy;

pub use component::Component;
pub use configuration::Configuration;
pub use definition::{Definition, definitions};
pub use http_endpoint::HttpEndpoint;
pub use mcp_server::McpServer;
pub use name_value_pair::{Auth, NameValuePair, SecretKeyRef};
pub use resiliency::Resiliency;
pub use values::DynamicValue;
pub use workflow_access_policy::WorkflowAccessPolicy;
