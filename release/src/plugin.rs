//! `kubectl dapr`: an archive for each architecture, and the manifest with which krew installs them.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::json;
use tar::Builder;

use crate::compile::Programs;
use crate::dist::Dist;
use crate::oci::{add_file, gzip, sha256};
use crate::{materials, workspace};

pub const PACKAGE: &str = "cli";
const PROGRAM: &str = "kubectl-dapr";

pub fn write(programs: &[Programs], dist: &Dist, folder: &Path) -> Result<()> {
    let mut platforms = Vec::new();
    for built in programs {
        let architecture = built.architecture.name();
        let (name, bytes) = (format!("{PROGRAM}-linux-{architecture}.tar.gz"), archive(&built.folder)?);
        fs::write(folder.join(&name), &bytes)?;
        platforms.push(json!({
            "selector": { "matchLabels": { "os": "linux", "arch": architecture } },
            "uri": format!("{}/{name}", dist.downloads.trim_end_matches('/')),
            "sha256": sha256(&bytes),
            "bin": PROGRAM,
        }));
    }
    let manifest = json!({
        "apiVersion": "krew.googlecontainertools.github.com/v1alpha2",
        "kind": "Plugin",
        "metadata": { "name": "dapr" },
        "spec": {
            "version": format!("v{}", dist.rising_version()),
            "shortDescription": "Check a Dapr installation and find mistakes",
            "description": "Tells whether Dapr is healthy, what is wrong, and why.",
            "platforms": platforms,
        },
    });
    fs::write(folder.join("krew.yaml"), serde_yaml::to_string(&manifest)?)?;
    materials::write(PACKAGE, PROGRAM, folder)
}

fn archive(programs: &Path) -> Result<Vec<u8>> {
    let mut tar = Builder::new(Vec::new());
    for (from, name, mode) in
        [(programs, PROGRAM, 0o755), (workspace(), "LICENSE", 0o644), (workspace(), "NOTICE", 0o644)]
    {
        let file = from.join(name);
        add_file(&mut tar, name, mode, &fs::read(&file).with_context(|| format!("read {}", file.display()))?)?;
    }
    gzip(&tar.into_inner()?)
}
