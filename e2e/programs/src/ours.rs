//! Builds the services of this repository.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde::Deserialize;

use crate::command::output;
use crate::modules::e2e_folder;
use crate::progress::step;

pub const CONTROL_PLANE: [&str; 5] = ["operator", "sentry", "placement", "injector", "scheduler"];

/// The commit that the services report. They read it when they are compiled.
const COMMIT_VARIABLE: &str = "DAPRCP_COMMIT";

/// The cargo profile of the programs that users install.
pub const RELEASE: &str = "release";

/// Cargo's profile for debug builds.
pub const DEBUG: &str = "dev";

/// The cargo profile of the services in a cluster: `DAPRCP_PROFILE`, or that of debug builds, whose libraries are
/// already compiled for this program.
pub fn cluster_profile() -> String {
    std::env::var("DAPRCP_PROFILE").unwrap_or_else(|_| DEBUG.into())
}

/// Builds programs of this repository, and returns their folder.
pub fn build_ours(names: &[&str], profile: &str) -> Result<PathBuf> {
    let mut build = Command::new(cargo());
    build.args(["build", "--profile", profile, "--locked"]).current_dir(workspace());
    for name in names {
        build.args(["-p", name]);
    }
    if profile == DEBUG {
        // With the harness, libraries have the same features as in the tests, which have already compiled them.
        build.args(["-p", "e2e"]);
    } else if std::env::var_os(COMMIT_VARIABLE).is_none() {
        // Debug builds name no commit, because each new one would link all services again.
        let mut describe = Command::new("git");
        describe.args(["describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"]).current_dir(workspace());
        if let Ok(commit) = output(&mut describe) {
            build.env(COMMIT_VARIABLE, commit.trim_end());
        }
    }
    // Cargo's progress goes to the terminal.
    let doing = format!("building {} (profile {profile})", names.join(", "));
    let status = step(&doing, || build.status()).context("start cargo")?;
    if !status.success() {
        bail!("cargo could not build the control plane ({status}); its messages are above");
    }
    Ok(target_folder()?.join(if profile == DEBUG { "debug" } else { profile }))
}

/// The folder in which cargo builds this repository.
pub fn target_folder() -> Result<PathBuf> {
    let mut metadata = Command::new(cargo());
    metadata.args(["metadata", "--no-deps", "--format-version=1", "--locked"]).current_dir(workspace());
    let metadata: Metadata = serde_json::from_str(&output(&mut metadata)?).context("read cargo's metadata")?;
    Ok(metadata.target_directory)
}

/// The needed part of the output of `cargo metadata`.
#[derive(Deserialize)]
struct Metadata {
    target_directory: PathBuf,
}

pub fn cargo() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// The folder of this repository.
pub fn workspace() -> &'static Path {
    e2e_folder().parent().unwrap_or(Path::new("."))
}

/// The folder of this repository's chart.
pub fn chart_folder() -> PathBuf {
    workspace().join("charts/dapr")
}
