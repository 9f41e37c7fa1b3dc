//! Builds the services of a former release of this repository from its history, for tests of upgrades.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use release::compile::run;

use crate::cache::{Cache, Entry};
use crate::command::{logged, output};
use crate::ours::{CONTROL_PLANE, OPTIMISED, cargo, target_folder, workspace};

/// The first release with the scheduler in Rust. Its store has format 1.
pub const FIRST: &str = "f76a02a5";
/// A release whose store has format 2, and whose replicas use openraft 0.9.
pub const SECOND: &str = "15f06633";
/// The first release with external issuers. Its store has format 2.
pub const THIRD: &str = "e7fe1923";
/// The commit of the latest release, from which users upgrade.
pub const LATEST: &str = "d72941c6";

/// Returns a folder with the five programs and the folder `chart`.
pub fn build(cache: &Cache, commit: &str) -> Result<PathBuf> {
    build_only(cache, commit, &CONTROL_PLANE)
}

/// Returns the folder of a former release with at least these programs. Each is compiled once for a toolchain.
pub fn build_only(cache: &Cache, commit: &str, names: &[&str]) -> Result<PathBuf> {
    let manifest = fs::read_to_string(workspace().join("Cargo.toml"))?;
    let profiles = profiles_of(&manifest)?;
    let toolchain = output(Command::new(cargo()).arg("--version").current_dir(workspace()))?;
    let entry = Entry { name: "former-control-plane", version: commit, recipe: toolchain.as_bytes() };
    let folder = cache.get(&entry, |to, log| {
        let sources = to.join("sources");
        check_out(commit, &sources, log)
            .with_context(|| format!("read commit {commit}, which a shallow clone lacks"))?;
        adapt_manifests(&sources, commit, profiles)?;
        Ok(symlink("sources/charts/dapr", to.join("chart"))?)
    })?;
    let missing: Vec<&str> = names.iter().copied().filter(|name| !folder.join(name).exists()).collect();
    if !missing.is_empty() {
        compile(&folder, &missing, &format!("building {} of {commit}", missing.join(", ")))?;
    }
    Ok(folder)
}

/// Optimises them, because debug builds under load miss their heartbeats while two cores also start pods.
fn compile(folder: &Path, names: &[&str], doing: &str) -> Result<()> {
    let (mut build, target) = (Command::new(cargo()), folder.join("target"));
    // With the whole workspace, most libraries have the features with which they are already compiled.
    build.args(["build", "--workspace", "--profile", OPTIMISED]).args(names.iter().map(|name| format!("--bin={name}")));
    build.env("CARGO_BUILD_BUILD_DIR", target_folder()?).env("CARGO_TARGET_DIR", &target);
    run(build.env("CARGO_INCREMENTAL", "0").current_dir(folder.join("sources")), doing)?;
    for name in names {
        fs::rename(target.join(OPTIMISED).join(name), folder.join(name))?;
    }
    Ok(fs::remove_dir_all(target)?)
}

/// The profiles, with which the manifest of each release ends.
fn profiles_of(manifest: &str) -> Result<&str> {
    manifest.find("[profile.dev]").and_then(|start| manifest.get(start..)).context("a manifest has no profile dev")
}

fn check_out(commit: &str, folder: &Path, log: &Path) -> Result<()> {
    fs::create_dir(folder)?;
    let archive = folder.join("sources.tar");
    logged(Command::new("git").args(["archive", commit, "--output"]).arg(&archive).current_dir(workspace()), log)?;
    Ok(tar::Archive::new(fs::File::open(archive)?).unpack(folder)?)
}

/// Adds the commit to the versions. Otherwise cargo would take the crates for those of another commit, which have the
/// same names, versions and relative paths. The current profiles let all share the compiled libraries.
fn adapt_manifests(sources: &Path, commit: &str, profiles: &str) -> Result<()> {
    let marked = |manifest: &Path| -> Result<String> {
        let text = fs::read_to_string(manifest)?;
        let version = text.lines().find(|line| line.starts_with("version = ")).context("a manifest has no version")?;
        Ok(text.replacen(version, &format!("{}+{commit}\"", version.trim_end_matches('"')), 1))
    };
    // The only crate with a version of its own. The first release lacks it.
    let patch = sources.join("crates/no-histogram/Cargo.toml");
    if patch.exists() {
        fs::write(&patch, marked(&patch)?)?;
    }
    let workspace = sources.join("Cargo.toml");
    let text = marked(&workspace)?;
    Ok(fs::write(workspace, text.replace(profiles_of(&text)?, profiles))?)
}
