//! The chart with the digests of the images, and what is derived from it: its CRDs, the index of a classic repository,
//! and a static manifest.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use provision::cache::Cache;
use provision::command::output;
use provision::conda::HELM;

use crate::dist::Dist;
use crate::workspace;

pub const NAMESPACE: &str = "dapr-system";

pub fn helm() -> Result<PathBuf> {
    Ok(HELM.install(&Cache::of_user()?)?.join("helm"))
}

/// `digests` are those of the images, by service.
pub fn write(dist: &Dist, digests: &BTreeMap<&str, String>, folder: &Path) -> Result<()> {
    let (helm, scratch) = (helm()?, tempfile::tempdir()?);
    let list = scratch.path().join("digests.yaml");
    fs::write(&list, serde_yaml::to_string(digests)?)?;
    let revision = dist.revision.map(|revision| revision.to_string()).unwrap_or_default();
    let mut make = Command::new("make");
    make.args(["chart", &format!("REGISTRY={}", dist.registry), &format!("REVISION={revision}")]);
    for (name, path) in [("HELM", helm.as_path()), ("DIGESTS", &list), ("PACKAGES", scratch.path())] {
        make.arg(format!("{name}={}", path.display()));
    }
    // The flags of a `make` that runs this program do not apply to this one.
    output(make.env_remove("MAKEFLAGS").current_dir(workspace()))?;
    for name in dist.chart_packages().iter().map(String::as_str).chain(["crds.yaml"]) {
        fs::copy(scratch.path().join(name), folder.join(name))?;
    }
    // Its links are relative, so the folder can be served anywhere.
    output(Command::new(&helm).args(["repo", "index"]).arg(folder))?;
    let mut render = Command::new(&helm);
    render.args(["template", "dapr", "--namespace", NAMESPACE]).arg(folder.join(dist.chart_package()));
    let namespace = format!("apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n");
    Ok(fs::write(folder.join("dapr.yaml"), namespace + &output(&mut render)?)?)
}
