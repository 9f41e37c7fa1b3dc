//! Compiles the programs as users get them: optimised, with their commit, and static, so that they run on any Linux.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use provision::cache::Cache;
use provision::command::output;
use provision::progress::{say, step};
use provision::{conda, packages};
use serde::Deserialize;

use crate::architecture::Architecture;
use crate::workspace;

/// The commit that the programs report. They read it when they are compiled.
const COMMIT_VARIABLE: &str = "DAPRCP_COMMIT";

/// A folder with the services and `kubectl-dapr`.
#[derive(Debug, Clone)]
pub struct Programs {
    pub architecture: Architecture,
    pub folder: PathBuf,
}

/// Builds the programs of these packages, and returns their folder.
pub fn compile(names: &[&str], architecture: Architecture) -> Result<PathBuf> {
    let target = architecture.target();
    let setting = |name: &str| format!("CARGO_TARGET_{}_{name}", target.to_uppercase().replace('-', "_"));
    let mut build = cargo_build(names);
    build.args(["--release", "--target", &target]);
    // The general variables would replace the one for the target, and the programs would not be static.
    build.env_remove("RUSTFLAGS").env_remove("CARGO_ENCODED_RUSTFLAGS");
    build.env(setting("RUSTFLAGS"), "-C target-feature=+crt-static");
    if let Some(commit) = commit() {
        build.env(COMMIT_VARIABLE, commit);
    }
    if architecture != Architecture::HOST {
        packages::ensure(match architecture {
            Architecture::Amd64 => packages::CROSS_TO_AMD64,
            Architecture::Arm64 => packages::CROSS_TO_ARM64,
        })?;
        build.env(setting("LINKER"), format!("{}-linux-gnu-gcc", architecture.machine()));
        if !has_standard_library(&target)? {
            let rust = &conda::RUST;
            say(format!("using Rust {} from conda-forge; `rustup target add {target}` avoids that", rust.version));
            build.env("RUSTC", rust.install(&Cache::of_user()?)?.join("rustc")).arg("--ignore-rust-version");
        }
    }
    run(&mut build, &format!("building {} for {}", names.join(", "), architecture.name()))?;
    Ok(target_folder()?.join(target).join("release"))
}

fn has_standard_library(target: &str) -> Result<bool> {
    let mut rustc = Command::new("rustc");
    let folder = output(rustc.args(["--print=target-libdir", "--target", target]).current_dir(workspace()))?;
    Ok(Path::new(folder.trim_end()).is_dir())
}

/// `None` for sources without their history.
pub fn commit() -> Option<String> {
    let mut describe = Command::new("git");
    describe.args(["describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"]).current_dir(workspace());
    std::env::var(COMMIT_VARIABLE).ok().or_else(|| Some(output(&mut describe).ok()?.trim_end().to_owned()))
}

/// Returns the command that builds these packages of the repository.
pub fn cargo_build(names: &[&str]) -> Command {
    let mut build = Command::new(cargo());
    build.args(["build", "--locked"]).current_dir(workspace());
    build.args(names.iter().map(|name| format!("--package={name}")));
    build
}

/// Runs a build, whose progress goes to the terminal.
pub fn run(build: &mut Command, doing: &str) -> Result<()> {
    let status = step(doing, || build.status()).context("start cargo")?;
    ensure!(status.success(), "cargo failed while {doing} ({status}); its messages are above");
    Ok(())
}

/// The folder in which cargo builds this repository.
pub fn target_folder() -> Result<PathBuf> {
    #[derive(Deserialize)]
    struct Metadata {
        target_directory: PathBuf,
    }
    let mut metadata = Command::new(cargo());
    metadata.args(["metadata", "--no-deps", "--format-version=1", "--locked"]).current_dir(workspace());
    let metadata: Metadata = serde_json::from_str(&output(&mut metadata)?).context("read cargo's metadata")?;
    Ok(metadata.target_directory)
}

pub fn cargo() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}
