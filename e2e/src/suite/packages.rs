//! The packages of the workspace, and which of them is compiled into which.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use programs::ours::workspace;
use serde::Deserialize;

/// The packages by their folder, relative to the repository.
pub struct Packages(BTreeMap<String, Package>);

#[derive(Deserialize)]
struct Package {
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Dependency {
    /// Only packages of the workspace have a path.
    path: Option<PathBuf>,
    kind: Option<String>,
}

/// A library, a program or a test program, as cargo describes it.
#[derive(Deserialize)]
pub struct Target {
    name: String,
    kind: Vec<String>,
    test: bool,
}

impl Target {
    /// The name by which the record knows the target's tests within their package.
    pub fn label(&self) -> &str {
        if self.kind == ["lib"] { "lib" } else { &self.name }
    }
}

fn relative(folder: &Path) -> Option<&str> {
    folder.strip_prefix(workspace()).ok()?.to_str()
}

/// The folder of a package, relative to the repository.
pub fn folder_of(manifest: &Path) -> Option<&str> {
    relative(manifest.parent()?)
}

impl Package {
    fn dependencies(&self, with_tests: bool) -> impl Iterator<Item = &str> {
        let used = self.dependencies.iter().filter(move |it| with_tests || it.kind.as_deref() != Some("dev"));
        used.filter_map(|dependency| relative(dependency.path.as_ref()?))
    }
}

impl Packages {
    pub fn of_workspace() -> Result<Self> {
        #[derive(Deserialize)]
        struct Metadata {
            packages: Vec<Package>,
        }
        let metadata: Metadata = release::compile::metadata()?;
        let by_folder = |package: Package| Some((folder_of(&package.manifest_path)?.to_owned(), package));
        let packages: Option<_> = metadata.packages.into_iter().map(by_folder).collect();
        packages.map(Self).with_context(|| format!("cargo names a package outside of {}", workspace().display()))
    }

    pub fn folders(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The package and the label of each program that `cargo test` builds.
    pub fn test_programs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().flat_map(|(folder, package)| {
            package.targets.iter().filter(|target| target.test).map(move |target| (folder.as_str(), target.label()))
        })
    }

    /// These packages, and all that are compiled into them.
    pub fn linked_into<'a>(&'a self, packages: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
        let (mut found, mut open) = (BTreeSet::new(), packages.chain(self.patches()).collect::<Vec<_>>());
        while let Some(package) = open.pop() {
            if found.insert(package) {
                open.extend(self.0[package].dependencies(false));
            }
        }
        found
    }

    /// A package, and all that are compiled into its test programs.
    pub fn linked_into_tests_of<'a>(&'a self, package: &'a str) -> BTreeSet<&'a str> {
        self.linked_into(self.0[package].dependencies(true).chain([package]))
    }

    /// A library on which no package depends replaces a foreign one through `[patch]`, so it may be in any program.
    fn patches(&self) -> impl Iterator<Item = &str> {
        let used: BTreeSet<_> = self.0.values().flat_map(|package| package.dependencies(true)).collect();
        let has = |folder: &str, kind: &str| self.0[folder].targets.iter().any(|target| target.kind == [kind]);
        self.folders().filter(move |folder| has(folder, "lib") && !has(folder, "bin") && !used.contains(folder))
    }
}
