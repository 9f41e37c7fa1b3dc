//! Compiles the programs as users get them: optimised, with their commit, and static, so that they run on any Linux.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use provision::cache::Cache;
use provision::command::{output, status_while};
use provision::progress::{say, step};
use provision::{conda, packages};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::architecture::Architecture;
use crate::workspace;

/// The commit that the programs report. They read it when they are compiled.
const COMMIT_VARIABLE: &str = "DAPRCP_COMMIT";

/// A folder with the services and `kubectl-dapr`.
#[derive(Debug, Clone)]
pub struct Programs {
    pub architecture: Architecture,
    pub folder: PathBuf,
    /// The program of the tutorial.
    pub sample: PathBuf,
}

/// Builds the programs of these packages as for a release, and returns their folder.
pub fn compile(names: &[&str], architecture: Architecture) -> Result<PathBuf> {
    compile_in("release", names, architecture)
}

/// Builds the programs of these packages with this profile of cargo, and returns their folder.
pub fn compile_in(profile: &str, names: &[&str], architecture: Architecture) -> Result<PathBuf> {
    let mut build = static_build(names, architecture)?;
    build.args(["--profile", profile]).envs(commit().map(|commit| (COMMIT_VARIABLE, commit)));
    run(&mut build, &format!("building {} for {}", names.join(", "), architecture.name()))?;
    Ok(folder_for(architecture)?.with_file_name(profile))
}

/// The folder to which [`compile`] writes.
pub fn folder_for(architecture: Architecture) -> Result<PathBuf> {
    Ok(target_folder()?.join(architecture.target()).join("release"))
}

/// Returns the command that builds static programs, and installs the compilers for it.
fn static_build(names: &[&str], architecture: Architecture) -> Result<Command> {
    let target = architecture.target();
    let setting = |name: &str| format!("CARGO_TARGET_{}_{name}", target.to_uppercase().replace('-', "_"));
    let mut build = cargo_build(names);
    build.args(["--target", &target]);
    // The general variables would replace the one for the target, and the programs would not be static.
    build.env_remove("RUSTFLAGS").env_remove("CARGO_ENCODED_RUSTFLAGS");
    // A static program for arm64 has a fixed address anyway. Relocatable code would only need a table of offsets, of which
    // the C library can reach 4,096: too few for the scheduler without link-time optimisation.
    let fixed = if architecture == Architecture::Arm64 { " -C relocation-model=static" } else { "" };
    build.env(setting("RUSTFLAGS"), format!("-C target-feature=+crt-static{fixed}"));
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
    Ok(build)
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

/// Runs a build, and returns its standard output. Cargo's messages go to a log, and into the error if it fails.
pub fn run(build: &mut Command, doing: &str) -> Result<String> {
    let folder = target_folder()?;
    let log = folder.join("build.log");
    let file = fs::create_dir_all(&folder).and_then(|()| File::create(&log));
    build.stderr(file.with_context(|| format!("create {}", log.display()))?);
    let printed = tempfile::NamedTempFile::new()?;
    build.stdout(printed.reopen()?);
    let status = step(doing, || status_while(build, || Ok(())))?;
    if !status.success() {
        let text = fs::read_to_string(&log)?;
        let is_progress = |line: &str| ["Compiling ", "Download"].iter().any(|it| line.trim_start().starts_with(it));
        let messages: Vec<_> = text.lines().filter(|line| !is_progress(line)).collect();
        bail!("cargo failed while {doing} ({status}); {} says:\n{}", log.display(), messages.join("\n"));
    }
    Ok(fs::read_to_string(printed)?)
}

/// The folder in which cargo builds this repository.
pub fn target_folder() -> Result<PathBuf> {
    #[derive(Deserialize)]
    struct Metadata {
        target_directory: PathBuf,
    }
    Ok(metadata::<Metadata>()?.target_directory)
}

/// Cargo's description of the workspace, without foreign crates.
pub fn metadata<T: DeserializeOwned>() -> Result<T> {
    let mut metadata = Command::new(cargo());
    metadata.args(["metadata", "--no-deps", "--format-version=1", "--locked"]).current_dir(workspace());
    serde_json::from_str(&output(&mut metadata)?).context("read cargo's metadata")
}

pub fn cargo() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}
