//! Root file systems from the packages of Debian 13, for images that no registry provides, and `promtool`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cache::{Cache, Entry};
use crate::command;
use crate::registry::{Registries, extract};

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
    if matches!(variant, Variant::Extracted) && !rustix::process::geteuid().is_root() {
        // In a user namespace, the files would belong to other users.
        mmdebstrap.arg("--mode=chrootless");
    }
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

/// Returns the `promtool` on the path, or else that of Prometheus's image, or else Debian's. conda-forge has none.
pub fn promtool(cache: &Cache) -> Result<PathBuf> {
    if let Some(found) = command::find("promtool") {
        return Ok(found);
    }
    let folder = cache.get(&Entry { name: "promtool", version: "2.53", recipe: b"trixie" }, |to, log| {
        if let Some(image) = Registries::with(cache)?.pull("quay.io/prometheus/prometheus:v2.53.3") {
            return extract(&image, "bin/promtool", to);
        }
        let root = to.join("root");
        bootstrap(Variant::Extracted, &["promtool"], &root, log)?;
        fs::copy(root.join("usr/bin/promtool"), to.join("promtool"))?;
        Ok(fs::remove_dir_all(root)?)
    });
    Ok(folder.context("promtool, which is part of Prometheus, is not on the path")?.join("promtool"))
}
