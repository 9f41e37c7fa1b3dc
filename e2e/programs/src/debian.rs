//! Root file systems from the packages of Debian 13, for images that no registry provides.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::command;

/// Nothing in a container reads these.
const NOT_INSTALLED: [&str; 4] = ["doc", "info", "locale", "man"];

/// Whether the scripts of the packages run.
#[derive(Debug, Clone, Copy)]
pub enum Variant {
    /// A complete system with the essential packages.
    Installed,
    /// Only the files of the packages and their dependencies.
    Extracted,
}

/// Writes a root file system with these packages to a new folder.
pub fn bootstrap(variant: Variant, packages: &[&str], to: &Path, log: &Path) -> Result<()> {
    crate::packages::ensure(crate::packages::BOOTSTRAP)?;
    let mut mmdebstrap = Command::new("mmdebstrap");
    mmdebstrap.arg(match variant {
        Variant::Installed => "--variant=essential",
        Variant::Extracted => "--variant=extract",
    });
    mmdebstrap.args(NOT_INSTALLED.map(|folder| format!("--dpkgopt=path-exclude=/usr/share/{folder}/*")));
    mmdebstrap.arg("--dpkgopt=force-unsafe-io").arg(format!("--include={}", packages.join(","))).arg("trixie").arg(to);
    command::logged(&mut mmdebstrap, log)
}

/// Writes a root file system to a `.tar` file, without the paths that match a pattern such as `./usr/bin/ctr*`.
pub fn pack(root: &Path, without: &[&str], to: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--numeric-owner", "--exclude=./dev/*", "--file"]).arg(to);
    tar.args(without.iter().map(|pattern| format!("--exclude={pattern}")));
    command::output(tar.arg("--directory").arg(root).arg(".")).map(drop)
}
