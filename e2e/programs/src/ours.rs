//! Builds the services of this repository.

use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Result;
use release::architecture::Architecture;
pub use release::compile::{cargo, target_folder};
use release::compile::{cargo_build, compile, run};
pub use release::{CONTROL_PLANE, workspace};

use crate::cache::{Cache, Entry};
use crate::command::{logged, output};

/// Tells a test where the programs are, so that it calls no cargo.
pub const PROGRAMS_VARIABLE: &str = "DAPRCP_PROGRAMS";
/// The package of `kubectl-dapr`.
const PLUGIN: &str = "cli";

/// The cargo profile of the programs that users install.
pub const RELEASE: &str = "release";

/// The same without link-time optimisation.
pub const OPTIMISED: &str = "cluster";

/// Cargo's profile for debug builds.
pub const DEBUG: &str = "dev";

/// The cargo profile of the services in a cluster: `DAPRCP_PROFILE`, or that of debug builds, whose libraries are
/// already compiled for this program.
pub fn cluster_profile() -> String {
    profile_or(DEBUG)
}

/// The cargo profile that `DAPRCP_PROFILE` names, or else this one.
pub fn profile_or(default: &str) -> String {
    std::env::var("DAPRCP_PROFILE").unwrap_or_else(|_| default.into())
}

/// Returns the folder with the services and `kubectl-dapr` in the [`cluster_profile`]. The first call builds them.
pub fn programs() -> Result<PathBuf> {
    programs_in(&cluster_profile())
}

/// The same with this profile, which then holds for all later calls.
pub fn programs_in(profile: &str) -> Result<PathBuf> {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    if let Some(folder) = std::env::var_os(PROGRAMS_VARIABLE).map(PathBuf::from).or_else(|| BUILT.get().cloned()) {
        return Ok(folder);
    }
    let folder = match profile {
        RELEASE => build_release_for(Architecture::HOST)?,
        profile => {
            // With the whole workspace, libraries have the same features as in the harness and in the tests.
            let mut build = cargo_build(&[]);
            build.args(["--workspace", "--profile", profile, "--bin=kubectl-dapr"]);
            // It runs next, and one call of cargo keeps all processors busy.
            build.args((profile == DEBUG).then_some("--bin=quickstart"));
            run(build.args(CONTROL_PLANE.map(|name| format!("--bin={name}"))), "building the services and the plugin")?;
            target_folder()?.join(if profile == DEBUG { "debug" } else { profile })
        }
    };
    Ok(BUILT.get_or_init(|| folder).clone())
}

/// Builds programs as for a release, and returns their folder. Each new commit links them again.
pub fn build_released(names: &[&str]) -> Result<PathBuf> {
    compile(names, Architecture::HOST)
}

pub const OTHER_ARCHITECTURE: Architecture = match Architecture::HOST {
    Architecture::Amd64 => Architecture::Arm64,
    Architecture::Arm64 => Architecture::Amd64,
};

/// Builds the services and the plugin as for a release, and returns their folder.
pub fn build_release_for(architecture: Architecture) -> Result<PathBuf> {
    compile(&CONTROL_PLANE, architecture).and_then(|_| compile(&[PLUGIN], architecture))
}

/// Whether the repository is a clone with its whole history.
pub fn has_history() -> bool {
    let mut git = Command::new("git");
    git.args(["rev-parse", "--is-shallow-repository"]).current_dir(workspace());
    workspace().join(".git").exists() && output(&mut git).is_ok_and(|answer| answer.trim() == "false")
}

/// Runs `cargo install --git` with the last commit that changed the programs. Returns their folder and the commit.
pub fn cargo_installed(cache: &Cache) -> Result<(PathBuf, String)> {
    let mut log = Command::new("git");
    log.args(["log", "-1", "--format=%H", "--", "*/src/*", "*Cargo.*", "*/build.rs", ":!e2e", ":!crates/testkit"]);
    log.current_dir(workspace());
    let commit = output(&mut log)?.trim_end().to_owned();
    let folder = cache.get(&Entry { name: "cargo-install", version: &commit, recipe: b"" }, |to, log| {
        // Cargo takes what it has compiled from any commit for this one. So only other crates may stay in the folder.
        let (target, mut clean) = (target_folder()?.join("cargo-install"), Command::new(cargo()));
        logged(clean.args(["clean", "--workspace", "--target-dir"]).arg(&target).current_dir(workspace()), log)?;
        let mut install = Command::new(cargo());
        install.args(["install", "--locked", "--debug", "--git", &format!("file://{}", workspace().display())]);
        install.args(["--rev", &commit, PLUGIN]).args(CONTROL_PLANE).arg("--root").arg(to);
        install.arg("--target-dir").arg(target);
        logged(install.env("CARGO_INCREMENTAL", "0").env_remove("DAPRCP_COMMIT"), log)
    })?;
    Ok((folder.join("bin"), commit))
}

/// The folder of this repository's chart.
pub fn chart_folder() -> PathBuf {
    workspace().join("charts/dapr")
}
