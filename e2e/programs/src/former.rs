//! Builds the services of a former release of this repository from its history, for tests of upgrades.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cache::{Cache, Entry};
use crate::command::logged;
use crate::ours::{CONTROL_PLANE, cargo, target_folder, workspace};

/// The first release with the scheduler in Rust. Its store has format 1.
pub const FIRST: &str = "f76a02a5";
/// A release whose store has format 2, and whose replicas use openraft 0.9.
pub const SECOND: &str = "15f06633";

/// Returns a folder with the five programs and the folder `chart`.
pub fn build(cache: &Cache, commit: &str) -> Result<PathBuf> {
    cache.get(&Entry { name: "former-control-plane", version: commit, recipe: b"dev" }, |to, log| {
        let sources = to.join("sources");
        check_out(commit, &sources, log)
            .with_context(|| format!("read commit {commit}, which a shallow clone lacks"))?;
        mark_version(&sources.join("Cargo.toml"), commit)?;
        let mut build = Command::new(cargo());
        build.arg("build").args(CONTROL_PLANE.map(|name| format!("--bin={name}")));
        // With these packages, libraries have the features with which they are already compiled.
        for package in CONTROL_PLANE.iter().chain(&["e2e"]) {
            build.args(["--package", package]);
        }
        build.env("CARGO_BUILD_BUILD_DIR", target_folder()?).env("CARGO_TARGET_DIR", sources.join("target"));
        logged(build.env("CARGO_INCREMENTAL", "0").current_dir(&sources), log)?;
        for name in CONTROL_PLANE {
            fs::copy(sources.join("target/debug").join(name), to.join(name))?;
        }
        fs::rename(sources.join("charts/dapr"), to.join("chart"))?;
        Ok(fs::remove_dir_all(sources)?)
    })
}

fn check_out(commit: &str, folder: &Path, log: &Path) -> Result<()> {
    fs::create_dir(folder)?;
    let archive = folder.join("sources.tar");
    logged(Command::new("git").args(["archive", commit, "--output"]).arg(&archive).current_dir(workspace()), log)?;
    Ok(tar::Archive::new(fs::File::open(archive)?).unpack(folder)?)
}

/// Adds the commit to the version. Otherwise cargo would take the crates for the current ones, which have the same
/// names, versions and relative paths.
fn mark_version(manifest: &Path, commit: &str) -> Result<()> {
    let text = fs::read_to_string(manifest)?;
    let version = text.lines().find(|line| line.starts_with("version = ")).context("the workspace has no version")?;
    let marked = format!("{}+{commit}\"", version.trim_end_matches('"'));
    Ok(fs::write(manifest, text.replacen(version, &marked, 1))?)
}
