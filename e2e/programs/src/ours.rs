//! Builds the services of this repository.

use std::path::PathBuf;

use anyhow::Result;
use release::architecture::Architecture;
pub use release::compile::{cargo, target_folder};
use release::compile::{cargo_build, compile, run};
pub use release::{CONTROL_PLANE, workspace};

/// The cargo profile of the programs that users install.
pub const RELEASE: &str = "release";

/// Cargo's profile for debug builds.
pub const DEBUG: &str = "dev";

/// The cargo profile of the services in a cluster: `DAPRCP_PROFILE`, or that of debug builds, whose libraries are
/// already compiled for this program.
pub fn cluster_profile() -> String {
    std::env::var("DAPRCP_PROFILE").unwrap_or_else(|_| DEBUG.into())
}

/// Builds programs of this repository, and returns their folder. Only those of [`RELEASE`] name their commit, because
/// each new one links all of them again.
pub fn build_ours(names: &[&str], profile: &str) -> Result<PathBuf> {
    if profile == RELEASE {
        return compile(names, Architecture::HOST);
    }
    let mut build = cargo_build(names);
    build.args(["--profile", profile]);
    if profile == DEBUG {
        // With the harness, libraries have the same features as in the tests, which have already compiled them.
        build.arg("--package=e2e");
    }
    run(&mut build, &format!("building {} (profile {profile})", names.join(", ")))?;
    Ok(target_folder()?.join(if profile == DEBUG { "debug" } else { profile }))
}

/// The folder of this repository's chart.
pub fn chart_folder() -> PathBuf {
    workspace().join("charts/dapr")
}
