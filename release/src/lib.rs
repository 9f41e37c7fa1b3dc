//! Writes and publishes what users install. docs/release.md describes the files.
//!
//! | module | contents |
//! |---|---|
//! | `compile`, `architecture` | static programs for amd64 and arm64 |
//! | `image`, `oci` | images without Docker, and their archives |
//! | `materials` | bills of materials |
//! | `chart`, `plugin` | the chart with what is derived from it; `kubectl dapr` with its manifest for krew |
//! | `sample` | the application of the tutorial |
//! | `dist`, `assembly` | `make release`: its settings; all of these in one folder |
//! | `publish`, `registry` | `make publish`: images and chart in a registry, with signatures |
//! | `install` | `make install`: from the sources to one cluster |
//! | `image_archives` | `make images`: images for this machine's architecture |
//!
//! Errors are `anyhow::Error`, because people read them, and no caller distinguishes them.

#![allow(missing_docs, reason = "only this repository's programs and tests use this library")]

pub mod architecture;
mod assembly;
mod chart;
pub mod compile;
pub mod dist;
pub mod image;
pub mod image_archives;
pub mod install;
mod materials;
mod oci;
mod plugin;
pub mod publish;
pub mod registry;
pub mod sample;

use std::path::Path;

/// The version of the Dapr runtime, and the tag of the images.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The names of the packages, their programs and their images.
pub const CONTROL_PLANE: [&str; 5] = ["operator", "sentry", "placement", "injector", "scheduler"];

/// The folder of this repository.
pub fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("."))
}
