//! Builds upstream's Dapr from its Go module: the sidecar, and the control plane for comparisons and upgrade tests.
//!
//! `e2e/modules/upstream` has the module files of each release, which `pin.sh` there writes. The services of the
//! control plane are upstream's `main` packages. `daprd` is upstream's runtime with the `main` package in that folder,
//! because upstream's own needs a fork of Pulsar that the module proxy lacks.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cache::{Cache, Entry};
use crate::command;
use crate::images::Image;
use crate::modules::{e2e_folder, go_build};

/// A release of upstream's Dapr.
#[derive(Debug)]
pub struct Release {
    /// The version without the `v`, as in `1.18.3`. The programs report it, and it is the tag of the sidecar's image.
    pub version: &'static str,
    /// Name of the files `.mod` and `.sum`.
    module_files: &'static str,
    /// Build tags that select the files of the sidecar's `main` package.
    tags: &'static str,
    /// The parts whose dependencies are in the module files.
    parts: &'static [Part],
}

/// The release whose control plane this project replaces.
pub const V1_18: Release = Release {
    version: "1.18.3",
    module_files: "go",
    tags: "",
    parts: &[Part::Daprd, Part::ControlPlane, Part::Scheduler],
};

/// The previous release. Its sidecars must work with this control plane.
pub const V1_17: Release = Release {
    version: "1.17.5",
    module_files: "1.17.5",
    tags: "before_1_18",
    parts: &[Part::Daprd, Part::ControlPlane],
};

/// The oldest release whose sidecars must work with this control plane.
pub const V1_16: Release =
    Release { version: "1.16.5", module_files: "1.16.5", tags: "before_1_18", parts: &[Part::Daprd] };

/// 1.16.5 with a newer grpc-go. Represents 1.16.12 and later, which the module proxy lacks. By their gRPC library, the
/// operator cannot distinguish them from 1.17 and later.
pub const V1_16_PATCHED: Release = Release { version: "1.16.19", module_files: "1.16.19", ..V1_16 };

/// Programs that are built and cached together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Daprd,
    /// The unmodified scheduler, which the chart can install.
    Scheduler,
    /// Operator, sentry, placement, injector, and the read-only folder `chart`.
    ControlPlane,
}

impl Part {
    const fn name(self) -> &'static str {
        match self {
            Self::Daprd => "daprd",
            Self::Scheduler => "scheduler",
            Self::ControlPlane => "upstream-control-plane",
        }
    }

    /// Go names each program after the last element of its package.
    const fn packages(self) -> &'static [&'static str] {
        match self {
            Self::Daprd => &["./daprd"],
            Self::Scheduler => &["github.com/dapr/dapr/cmd/scheduler"],
            Self::ControlPlane => &[
                "github.com/dapr/dapr/cmd/operator",
                "github.com/dapr/dapr/cmd/sentry",
                "github.com/dapr/dapr/cmd/placement",
                "github.com/dapr/dapr/cmd/injector",
            ],
        }
    }
}

/// A package of every release. It has the version that the programs report.
const BUILD_INFO: &str = "github.com/dapr/dapr/pkg/buildinfo";

impl Release {
    /// Returns the folder with the programs of `part`, and builds them if they are not in the cache.
    pub fn build(&self, cache: &Cache, part: Part) -> Result<PathBuf> {
        ensure!(self.parts.contains(&part), "upstream {} has no {part:?} here, only {:?}", self.version, self.parts);
        // The entry only links to the chart. This call restores it if Go's module cache was emptied.
        let chart = (part == Part::ControlPlane).then(|| self.chart()).transpose()?;
        let mut recipe = self.recipe(&module_folder(), part)?;
        recipe.extend(format!("{chart:?}").into_bytes());
        let entry = Entry { name: part.name(), version: self.version, recipe: &recipe };
        cache.get(&entry, |to, log| {
            command::logged(self.build_command(part, to).current_dir(module_folder()), log)?;
            chart.map_or(Ok(()), |chart| symlink(chart, to.join("chart"))).context("link to upstream's chart")
        })
    }

    /// The folder with the CRDs in upstream's chart.
    pub fn crds(&self) -> Result<PathBuf> {
        Ok(self.chart()?.join("crds"))
    }

    /// The published name of the sidecar's image.
    pub fn sidecar_image_name(&self) -> String {
        format!("ghcr.io/dapr/daprd:{}", self.version)
    }

    /// The sidecar's image with its published name.
    pub fn sidecar_image(&self, cache: &Cache) -> Result<Image> {
        let program = self.build(cache, Part::Daprd)?.join("daprd");
        Image::of_program(&self.sidecar_image_name(), "daprd", &program)
    }

    /// Returns the command that builds the programs of `part` into the existing folder `to`.
    fn build_command(&self, part: Part, to: &Path) -> Command {
        let version = self.version;
        let flags =
            format!("-s -w -X {BUILD_INFO}.version={version} -X github.com/dapr/kit/logger.DaprVersion={version}");
        let mut go = go_build(&flags, to);
        go.args([&self.module_flag(), "-tags", self.tags]).args(part.packages());
        go
    }

    fn module_flag(&self) -> String {
        format!("-modfile={}.mod", self.module_files)
    }

    /// Returns the command and the files in `folder` that determine the programs of `part`.
    fn recipe(&self, folder: &Path, part: Part) -> Result<Vec<u8>> {
        let mut files = ["mod", "sum"].map(|ending| folder.join(format!("{}.{ending}", self.module_files))).to_vec();
        if part == Part::Daprd {
            for source in fs::read_dir(folder.join("daprd")).context("list the sources of daprd")? {
                files.push(source?.path());
            }
        }
        files.sort();
        let mut recipe = format!("{:?}", self.build_command(part, Path::new(""))).into_bytes();
        for file in files {
            recipe.extend(fs::read(&file).with_context(|| format!("read {}", file.display()))?);
        }
        Ok(recipe)
    }

    /// Returns the chart in Go's module cache. If the module is not there, Go downloads it and verifies its checksum.
    fn chart(&self) -> Result<PathBuf> {
        let mut go = Command::new("go");
        go.args(["list", &self.module_flag(), "-find", "-f", "{{.Module.Dir}}", BUILD_INFO]);
        let module = command::output(go.env("GOFLAGS", "-buildvcs=false").current_dir(module_folder()))?;
        Ok(Path::new(module.trim_end()).join("charts/dapr"))
    }
}

fn module_folder() -> PathBuf {
    e2e_folder().join("modules/upstream")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_module_files_require_their_release() {
        for (release, required) in [(V1_18, V1_18), (V1_17, V1_17), (V1_16, V1_16), (V1_16_PATCHED, V1_16)] {
            let text = fs::read_to_string(module_folder().join(format!("{}.mod", release.module_files))).unwrap();
            assert!(text.contains(&format!("\tgithub.com/dapr/dapr v{}\n", required.version)), "{release:?}");
        }
    }

    #[test]
    fn a_changed_file_changes_the_recipes_of_the_programs_that_use_it() {
        let folder = tempfile::tempdir().unwrap();
        let write = |file: &str, text: &str| fs::write(folder.path().join(file), text).unwrap();
        let recipes = || [Part::Daprd, Part::Scheduler].map(|part| V1_18.recipe(folder.path(), part).unwrap());
        fs::create_dir(folder.path().join("daprd")).unwrap();
        let files = [("go.mod", true), ("go.sum", true), ("daprd/main.go", false)];
        for (file, _) in files {
            write(file, "old");
        }
        for (file, is_in_scheduler) in files {
            let [daprd, scheduler] = recipes();
            write(file, "new");
            let [new_daprd, new_scheduler] = recipes();
            assert_ne!(daprd, new_daprd, "{file}");
            assert_eq!(scheduler != new_scheduler, is_in_scheduler, "{file}");
        }
    }
}
