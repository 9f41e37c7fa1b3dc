//! Builds or downloads the programs that clusters, tests and benchmarks run, once for each version.
//!
//! | purpose | module | contents |
//! |---|---|---|
//! | built | `ours` | the services of this repository |
//! | | `former` | the services of the last release |
//! | | `upstream` | Dapr's sidecar, scheduler and control plane; programs around packages of 1.19 |
//! | | `samples`, `modules` | the sample applications; kind |
//! | | `robustness` | the checker of `make robustness` |
//! | prebuilt | `debian` | root file systems |
//! | | `artifacts` | what an API server needs as a plain process |
//! | | `python_sdk` | Python and Dapr's SDK |
//! | images | `registry`, `sidecar` | pulls published images; chooses the cluster's sidecar |
//! | | `node_image`, `backend_images`, `cilium` | a node of kind, the backends and Cilium, if no registry provides them |
//! | | `parts` | everything that a cluster is made of |
//!
//! Errors are `anyhow::Error`, because people read them, and no caller distinguishes them.

#![allow(missing_docs, reason = "only the tests and the program of the package `e2e` use this library")]

pub mod artifacts;
pub mod backend_images;
pub mod cilium;
pub mod debian;
pub mod former;
pub mod modules;
pub mod node_image;
pub mod ours;
pub mod parts;
pub mod platforms;
pub mod python_sdk;
pub mod registry;
pub mod robustness;
pub mod samples;
pub mod sidecar;
pub mod upstream;

pub use provision::{cache, command, conda, packages, progress, retry};
pub use release::image as images;
