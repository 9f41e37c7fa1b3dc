//! Decides which version of each Dapr resource a sidecar gets, and fills in the values of the Secrets that the resource
//! refers to. Start reading at `index`.

pub mod app_configuration;
pub mod app_pod;
pub mod canary;
pub mod entry;
pub mod event_queue;
pub mod index;
pub mod ledger;
pub mod object_version;
pub mod old_versions;
pub mod revision;
pub mod secret_fetches;
pub mod secret_index;
pub mod sidecar_version;
pub mod sidecars;
pub mod trial;
