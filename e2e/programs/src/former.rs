//! Builds the services of the last release of this repository from its history, for tests of upgrades.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use release::compile::run;

use crate::cache::{Cache, Entry};
use crate::command::{logged, output};
use crate::ours::{CONTROL_PLANE, OPTIMISED, cargo, target_folder, workspace};

/// The commit of the last release, from which users upgrade.
pub const COMMIT: &str = "d72941c6";

/// Returns a folder with its five programs and the folder `chart`. They are compiled once for a toolchain.
pub fn build(cache: &Cache) -> Result<PathBuf> {
    let manifest = fs::read_to_string(workspace().join("Cargo.toml"))?;
    let profiles = profiles_of(&manifest)?;
    let toolchain = output(Command::new(cargo()).arg("--version").current_dir(workspace()))?;
    let entry = Entry { name: "former-control-plane", version: COMMIT, recipe: toolchain.as_bytes() };
    cache.get(&entry, |to, log| {
        let sources = to.join("sources");
        check_out(&sources, log).with_context(|| format!("read commit {COMMIT}, which a shallow clone lacks"))?;
        adapt_manifests(&sources, profiles)?;
        symlink("sources/charts/dapr", to.join("chart"))?;
        compile(to)
    })
}

/// Optimises them, because debug builds under load miss their heartbeats while two cores also start pods.
fn compile(folder: &Path) -> Result<()> {
    let (mut build, target) = (Command::new(cargo()), folder.join("target"));
    // With the whole workspace, most libraries have the features with which they are already compiled.
    build
        .args(["build", "--workspace", "--profile", OPTIMISED])
        .args(CONTROL_PLANE.map(|name| format!("--bin={name}")));
    build.env("CARGO_BUILD_BUILD_DIR", target_folder()?).env("CARGO_TARGET_DIR", &target);
    run(build.env("CARGO_INCREMENTAL", "0").current_dir(folder.join("sources")), "building the last release")?;
    for name in CONTROL_PLANE {
        fs::rename(target.join(OPTIMISED).join(name), folder.join(name))?;
    }
    Ok(fs::remove_dir_all(target)?)
}

/// The profiles, with which the manifest of each release ends.
fn profiles_of(manifest: &str) -> Result<&str> {
    manifest.find("[profile.dev]").and_then(|start| manifest.get(start..)).context("a manifest has no profile dev")
}

fn check_out(folder: &Path, log: &Path) -> Result<()> {
    fs::create_dir(folder)?;
    let archive = folder.join("sources.tar");
    logged(Command::new("git").args(["archive", COMMIT, "--output"]).arg(&archive).current_dir(workspace()), log)?;
    Ok(tar::Archive::new(fs::File::open(archive)?).unpack(folder)?)
}

/// Adds the commit to the versions. Otherwise cargo would take the crates for those of another commit, which have the
/// same names, versions and relative paths. The current profiles let all share the compiled libraries.
fn adapt_manifests(sources: &Path, profiles: &str) -> Result<()> {
    let marked = |manifest: &Path| -> Result<String> {
        let text = fs::read_to_string(manifest)?;
        let version = text.lines().find(|line| line.starts_with("version = ")).context("a manifest has no version")?;
        Ok(text.replacen(version, &format!("{}+{COMMIT}\"", version.trim_end_matches('"')), 1))
    };
    // The only crate with a version of its own.
    let patch = sources.join("crates/no-histogram/Cargo.toml");
    fs::write(&patch, marked(&patch)?)?;
    let workspace = sources.join("Cargo.toml");
    let text = marked(&workspace)?;
    Ok(fs::write(workspace, text.replace(profiles_of(&text)?, profiles))?)
}
