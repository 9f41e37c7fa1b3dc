//! The checker in `e2e/robustness`, and the sidecars that it runs.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cache::{Cache, Entry};
use crate::command;
use crate::modules::{e2e_folder, go_build, go_compiling};
use crate::samples::add_sources;
use crate::upstream::{Part, Release, V1_16, V1_17, V1_18, V1_19};

const NAME: &str = "robustness";

/// A sidecar of each minor release.
pub const SIDECARS: [(&Release, Part); 4] =
    [(&V1_16, Part::Daprd), (&V1_17, Part::Daprd), (&V1_18, Part::Daprd), (&V1_19, Part::ActorSidecar)];

/// Returns the program. If it is not in the cache, runs its own tests and builds it.
pub fn build(cache: &Cache) -> Result<PathBuf> {
    let (module, mut recipe) = (e2e_folder().join(NAME), Vec::new());
    add_sources(&module, &mut recipe)?;
    let folder = cache.get(&Entry { name: NAME, version: "1", recipe: &recipe }, |to, log| {
        command::logged(go_compiling("test").arg("./...").current_dir(&module), log)?;
        command::logged(go_build("-s -w", &to.join(NAME)).current_dir(&module), log)
    })?;
    Ok(folder.join(NAME))
}

/// Builds a sidecar of each minor release, and links to it from `folder` under a name such as `daprd-1.18`.
pub fn link_sidecars(cache: &Cache, folder: &Path) -> Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    for (release, part) in SIDECARS {
        let (minor, _) = release.version.rsplit_once('.').context("a version has no patch number")?;
        let (program, link) = (release.build(cache, part)?.join(part.name()), folder.join(format!("daprd-{minor}")));
        // An earlier run may have linked to another patch.
        let _ = fs::remove_file(&link);
        symlink(program, &link).with_context(|| format!("create {}", link.display()))?;
    }
    Ok(())
}
