//! Which sidecar gets which version of an object, with which Secrets. Start reading at `index`.

pub mod app_configuration;
pub mod app_pod;
pub mod entry;
pub mod event_queue;
pub mod index;
pub mod object_version;
pub mod old_versions;
pub mod secret_fetches;
pub mod secret_index;
pub mod sidecar_version;
pub mod sidecars;
