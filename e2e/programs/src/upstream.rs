//! Upstream's Dapr: the sidecar, and the control plane for comparisons and upgrade tests. The programs come from its
//! published images, or else from its Go module.
//!
//! `e2e/modules/upstream` has the module files of each release, which `pin.sh` there writes. The services of the
//! control plane are upstream's `main` packages. `daprd` is upstream's runtime with the `main` package in that folder,
//! because upstream's own needs a fork of Pulsar that the module proxy lacks.
//!
//! The proxy also lacks modules that daprd 1.19 needs. `e2e/modules/upstream-1.19` has programs around those of its
//! packages that can be built.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cache::{Cache, Entry};
use crate::command;
use crate::images::Image;
use crate::modules::{e2e_folder, go, go_build, go_compiling, quick_flags, sources_of};
use crate::registry::{Registries, extract};

/// A release of upstream's Dapr.
#[derive(Debug)]
pub struct Release {
    /// The version without the `v`, as in `1.18.3`. The programs report it, and it is the tag of the sidecar's image.
    pub version: &'static str,
    /// The folder in `e2e/modules`.
    folder: &'static str,
    /// Whether the benchmarks measure its programs, so that all of their libraries must be optimised.
    is_measured: bool,
    /// Name of the files `.mod` and `.sum`.
    module_files: &'static str,
    /// Build tags that select the files of our `main` packages.
    tags: &'static str,
    /// The parts whose dependencies are in the module files.
    parts: &'static [Part],
}

/// The release whose control plane this project replaces. Its scheduler has the job library of 1.18.3 here.
pub const V1_19: Release = Release {
    version: "1.19.3",
    folder: "upstream-1.19",
    is_measured: true,
    module_files: "go",
    tags: "",
    parts: &[Part::ControlPlane, Part::Scheduler, Part::Policy, Part::PlacementHost, Part::ActorSidecar, Part::Suites],
};

/// The newest release whose sidecar can be built.
pub const V1_18: Release = Release {
    version: "1.18.12",
    folder: "upstream",
    is_measured: false,
    module_files: "go",
    tags: "",
    parts: &[Part::Daprd],
};

/// The sidecar of [`V1_18`] with the state store SQLite.
pub const V1_18_SQLITE: Release = Release { module_files: "1.18-sqlite", tags: "sqlite", ..V1_18 };

/// The evaluator of workflow access policies in [`V1_18`].
pub const V1_18_POLICY: Release =
    Release { folder: V1_19.folder, module_files: "1.18", tags: "before_1_19", parts: &[Part::Policy], ..V1_18 };

/// Upstream's control plane of 1.18: the scheduler of later patches needs a job library that the module proxy lacks.
/// The sidecar of this patch is only for the test of its hang at the end of a lease.
pub const V1_18_3: Release = Release {
    version: "1.18.3",
    module_files: "1.18.3",
    tags: "early_1_18",
    parts: &[Part::Daprd, Part::ControlPlane, Part::Scheduler],
    ..V1_18
};

/// The newest patch of 1.17, whose sidecars must work with this control plane.
pub const V1_17: Release = Release {
    version: "1.17.21",
    module_files: "1.17",
    tags: "before_1_18",
    parts: &[Part::Daprd, Part::ControlPlane],
    ..V1_18
};

/// The oldest release whose sidecars must work with this control plane.
pub const V1_16: Release = Release { version: "1.16.5", module_files: "1.16.5", parts: &[Part::Daprd], ..V1_17 };

/// 1.16.5 with a newer grpc-go. Represents 1.16.12 and later, which the module proxy lacks. By their gRPC library, the
/// operator cannot distinguish them from 1.17 and later.
pub const V1_16_PATCHED: Release = Release { version: "1.16.19", module_files: "1.16.19", ..V1_16 };

/// Only its chart is used, for the values that an upgrade may reuse.
pub const V1_11: Release = Release { version: "1.11.2", module_files: "1.11.2", parts: &[], ..V1_18 };

/// Programs that are built and cached together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Daprd,
    /// The unmodified scheduler, which the chart can install.
    Scheduler,
    /// Operator, sentry, placement, injector, and the read-only folder `chart`.
    ControlPlane,
    /// `policy`, which decides calls with the sidecar's evaluator of workflow access policies.
    Policy,
    /// `placement-host`, which hosts actors with the sidecar's placement client.
    PlacementHost,
    /// `actor-sidecar`, which runs the actors of an application with the sidecar's placement client.
    ActorSidecar,
    /// `suites`, which runs upstream's integration cases.
    Suites,
}

/// The name of the image with [`Part::PlacementHost`], which a pod can name as its sidecar.
pub const PLACEMENT_HOST_IMAGE: &str = "localhost/fuse/placement-host:1.19.3";

pub fn placement_host_image(cache: &Cache) -> Result<Image> {
    let program = V1_19.build(cache, Part::PlacementHost)?.join("placement-host");
    Image::of_program(PLACEMENT_HOST_IMAGE, "daprd", &program)
}

impl Part {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Daprd => "daprd",
            Self::Scheduler => "scheduler",
            Self::ControlPlane => "upstream-control-plane",
            Self::Policy => "policy",
            Self::PlacementHost => "placement-host",
            Self::ActorSidecar => "actor-sidecar",
            Self::Suites => "suites",
        }
    }

    /// The programs, if upstream publishes an image of each.
    const fn published(self) -> Option<&'static [&'static str]> {
        match self {
            Self::Daprd => Some(&["daprd"]),
            Self::Scheduler => Some(&["scheduler"]),
            Self::ControlPlane => Some(&["operator", "sentry", "placement", "injector"]),
            Self::Policy | Self::PlacementHost | Self::ActorSidecar | Self::Suites => None,
        }
    }

    /// The folders with code of this repository. The first has the `main` package.
    const fn sources(self) -> &'static [&'static str] {
        match self {
            Self::Daprd => &["./daprd"],
            Self::Scheduler | Self::ControlPlane => &[],
            Self::Policy => &["./policy"],
            Self::PlacementHost => &["./actors/placement-host", "./runtime/scheduler/jobstreams"],
            Self::ActorSidecar => &["./actors/actor-sidecar", "./runtime/scheduler/jobstreams"],
            Self::Suites => &["./suites"],
        }
    }

    /// Go names each program after the last element of its package.
    fn packages(self) -> &'static [&'static str] {
        match self {
            Self::Daprd | Self::Policy | Self::PlacementHost | Self::ActorSidecar | Self::Suites => {
                &self.sources()[..1]
            }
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
    /// Returns the folder with the programs of `part`, and pulls or builds them if they are not in the cache.
    pub fn build(&self, cache: &Cache, part: Part) -> Result<PathBuf> {
        self.get(&Registries::with(cache)?, part)
    }

    /// The same from these registries.
    pub fn get(&self, registries: &Registries, part: Part) -> Result<PathBuf> {
        ensure!(self.parts.contains(&part), "upstream {} has no {part:?} here, only {:?}", self.version, self.parts);
        // The entry only links to the chart. This call restores it if Go's module cache was emptied.
        let chart = (part == Part::ControlPlane).then(|| self.chart()).transpose()?;
        let mut recipe = self.recipe(&self.module_folder(), part)?;
        recipe.extend(format!("{chart:?}").into_bytes());
        let (name, version) = (part.name(), self.version);
        // Each test would otherwise wait again for a registry that does not answer.
        let is_built = registries.cache.has(&Entry { name, version, recipe: &recipe });
        let pull = |program: &&'static str| Some((*program, registries.pull(&self.image_name(program))?));
        let images: Option<Vec<_>> =
            part.published().filter(|_| !is_built).and_then(|all| all.iter().map(pull).collect());
        if let Some(images) = &images {
            recipe = format!("{images:?}{chart:?}").into_bytes();
        }
        registries.cache.get(&Entry { name, version, recipe: &recipe }, |to, log| {
            match &images {
                Some(images) => images.iter().try_for_each(|(program, archive)| extract(archive, program, to))?,
                None => command::logged(self.build_command(part, to).current_dir(self.module_folder()), log)?,
            }
            chart.iter().try_for_each(|chart| symlink(chart, to.join("chart"))).context("link to upstream's chart")
        })
    }

    /// Runs `go vet` on the code of this repository in the parts of this release.
    pub fn vet(&self) -> Result<()> {
        let mut go = go_compiling("vet");
        go.args(self.quick_flags());
        self.select_module(&mut go).args(["-tags", self.tags]).args(self.parts.iter().flat_map(|part| part.sources()));
        command::output(go.current_dir(self.module_folder())).map(drop)
    }

    /// The folder with the CRDs in upstream's chart.
    pub fn crds(&self) -> Result<PathBuf> {
        Ok(self.chart()?.join("crds"))
    }

    /// The published name of the sidecar's image.
    pub fn sidecar_image_name(&self) -> String {
        self.image_name("daprd")
    }

    fn image_name(&self, program: &str) -> String {
        format!("ghcr.io/dapr/{program}:{}", self.version)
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
        go.args(self.quick_flags());
        self.select_module(&mut go).args(["-tags", self.tags]).args(part.packages());
        go
    }

    /// All parts of a release have the same flags, so that they share their compiled packages.
    fn quick_flags(&self) -> impl Iterator<Item = String> {
        quick_flags().filter(|_| !self.is_measured)
    }

    fn select_module<'a>(&self, go: &'a mut Command) -> &'a mut Command {
        go.arg(format!("-modfile={}.mod", self.module_files))
    }

    fn module_folder(&self) -> PathBuf {
        e2e_folder().join("modules").join(self.folder)
    }

    /// Returns the command and the files in `folder` that determine the programs of `part`.
    fn recipe(&self, folder: &Path, part: Part) -> Result<Vec<u8>> {
        let mut files = ["mod", "sum"].map(|ending| folder.join(format!("{}.{ending}", self.module_files))).to_vec();
        for sources in part.sources() {
            for source in fs::read_dir(folder.join(sources)).with_context(|| format!("list {sources}"))? {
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

    /// Returns upstream's sources in Go's module cache.
    pub fn sources(&self) -> Result<PathBuf> {
        sources_of(BUILD_INFO, self.select_module(go().arg("list")).current_dir(self.module_folder()))
    }

    /// The read-only folder with upstream's chart.
    pub fn chart(&self) -> Result<PathBuf> {
        Ok(self.sources()?.join("charts/dapr"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_module_files_require_their_release() {
        let unchanged = [V1_19, V1_18, V1_18_SQLITE, V1_18_POLICY, V1_18_3, V1_17, V1_16, V1_11]
            .map(|release| (release.version, release));
        for (required, release) in unchanged.into_iter().chain([(V1_16.version, V1_16_PATCHED)]) {
            let file = release.module_folder().join(format!("{}.mod", release.module_files));
            let text = fs::read_to_string(file).unwrap();
            assert!(text.contains(&format!("github.com/dapr/dapr v{required}\n")), "{release:?}");
        }
    }

    #[test]
    fn the_tests_run_the_patches_that_the_chart_recommends() {
        let list = fs::read_to_string(release::workspace().join("charts/dapr/files/safe-sidecars.yaml")).unwrap();
        let newest = list.lines().find(|line| line.starts_with("newest:")).unwrap();
        for release in [V1_18, V1_17] {
            assert!(newest.split([' ', ',', '[', ']']).any(|patch| patch == release.version), "{release:?}: {newest}");
        }
    }

    #[test]
    fn a_changed_file_changes_the_recipes_of_the_programs_that_use_it() {
        let folder = tempfile::tempdir().unwrap();
        let write = |file: &str, text: &str| fs::write(folder.path().join(file), text).unwrap();
        let recipes = || [Part::Daprd, Part::Scheduler].map(|part| V1_18_3.recipe(folder.path(), part).unwrap());
        fs::create_dir(folder.path().join("daprd")).unwrap();
        let files = [("1.18.3.mod", true), ("1.18.3.sum", true), ("daprd/main.go", false)];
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
