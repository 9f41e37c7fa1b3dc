//! Works out how the files that `analyze` finds in a repository are used: which are Kustomize patches, which are
//! applied to a cluster, and which are read by a self-hosted daprd (`dapr run`).
//!
//! Paths here are absolute and normalized with [`clean`], except for `Manifest::shown`.

pub mod dapr_run;
pub mod glob;
pub mod kustomization;
mod path;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use rules::{Object, Usage};

use self::kustomization::Kustomization;
pub use self::path::clean;

/// Folder names which suggest that the files below them are for Kubernetes.
const CLUSTER_FOLDERS: [&str; 9] = ["aks", "deploy", "eks", "gke", "helm", "k8s", "kube", "kubernetes", "manifests"];
/// Folder names which suggest that the files below them are for `dapr run`.
const SELF_HOSTED_FOLDERS: [&str; 4] = [".dapr", "self-hosted", "selfhosted", "standalone"];

/// A parsed file with its Kubernetes objects.
pub struct Manifest {
    pub path: PathBuf,
    /// The path as the user gave it.
    pub shown: PathBuf,
    /// Whether the user named this file itself, rather than a folder above it. Such a file is analyzed even if it is a
    /// Kustomize patch, or is also rendered as part of an overlay.
    pub is_named: bool,
    pub objects: Vec<Object>,
}

/// The evidence about how manifests are used, from command-line flags, kustomizations, scripts and other files.
#[derive(Default)]
pub struct Layout {
    /// The files and folders whose usage the user has stated with `--self-hosted` or `--kubernetes`.
    pub stated: BTreeMap<PathBuf, Usage>,
    /// The kustomizations, keyed by the folder of their `kustomization.yaml`.
    pub kustomizations: BTreeMap<PathBuf, Kustomization>,
    /// The files and folders that a file for `dapr run -f` or a Docker Compose file passes to daprd.
    pub given_to_daprd: BTreeSet<PathBuf>,
    /// The folders that a command in a script or Markdown page seems to pass to daprd. This is only a hint.
    pub mentioned: BTreeSet<PathBuf>,
    /// The files and folders that a script or Markdown page passes to `kubectl apply`.
    pub applied: BTreeSet<PathBuf>,
}

impl Manifest {
    pub fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    fn is_below(&self, names: &[&str]) -> bool {
        self.shown.iter().any(|part| names.iter().any(|name| part.eq_ignore_ascii_case(name)))
    }
}

impl Layout {
    /// Files and folders that kustomizations list as resources.
    pub fn resources(&self) -> BTreeSet<&Path> {
        self.kustomizations.values().flat_map(|found| &found.resources).map(PathBuf::as_path).collect()
    }

    /// The files that kustomizations use only as patches, and that therefore need not hold complete objects.
    pub fn patches(&self) -> BTreeSet<&Path> {
        let patches = self.kustomizations.values().flat_map(|found| &found.patches).map(PathBuf::as_path);
        let resources = self.resources();
        patches.filter(|path| !resources.contains(path)).collect()
    }

    /// The folders of the top-level kustomizations, which are neither a Kustomize component nor included by another
    /// kustomization.
    pub fn overlays(&self) -> Vec<&Path> {
        let resources = self.resources();
        let overlays = self.kustomizations.iter().filter(|(_, found)| !found.is_component);
        overlays.map(|(folder, _)| folder.as_path()).filter(|folder| !resources.contains(folder)).collect()
    }

    /// All files and folders from which the overlays in `open` are built, found recursively and including the overlays
    /// themselves.
    pub fn parts<'a>(&'a self, mut open: Vec<&'a Path>) -> BTreeSet<&'a Path> {
        let mut parts = BTreeSet::new();
        while let Some(path) = open.pop() {
            if let Some(found) = self.kustomizations.get(path).filter(|_| !parts.contains(path)) {
                open.extend(found.resources.iter().chain(&found.patches).map(PathBuf::as_path));
            }
            parts.insert(path);
        }
        parts
    }

    /// The usage that the user has stated for this path, or else for the nearest folder above it.
    pub fn stated(&self, path: &Path) -> Option<Usage> {
        path.ancestors().find_map(|path| self.stated.get(path)).copied()
    }

    /// Decides for each manifest, in order, whether it is for Kubernetes or for `dapr run`. With `guesses`, weak hints
    /// such as folder names count too.
    ///
    /// A repository with some folders for `dapr run` may have more than are recognized. So in such a repository, and
    /// only with `guesses`, the other files in folders without any sign of Kubernetes are classified as uncertain. That
    /// does not apply to a file that the user has named, or whose usage the user has stated.
    pub fn usages(&self, manifests: &[Manifest], guesses: bool) -> Vec<Usage> {
        let resources = self.resources();
        let folders = |test: &dyn Fn(&Manifest) -> bool| -> BTreeSet<&Path> {
            manifests.iter().filter(|file| test(file)).map(Manifest::folder).collect()
        };
        let for_cluster = folders(&|file| {
            let is_applied = self.applied.contains(&file.path) || self.applied.contains(file.folder());
            is_applied || resources.contains(&*file.path) || file.objects.iter().any(Object::needs_cluster)
        });
        let may_guess = |file: &Manifest| guesses && !file.is_named && !file.is_below(&CLUSTER_FOLDERS);
        let hinted = folders(&|file| {
            may_guess(file)
                && (self.mentioned.contains(file.folder()) || file.objects.iter().any(Object::looks_self_hosted))
        });
        let patterns: Vec<_> = self.given_to_daprd.iter().filter_map(|path| dapr_run::pattern(path)).collect();
        let is_self_hosted = |file: &Manifest| {
            let is_given = [&*file.path, file.folder()]
                .iter()
                .any(|path| self.given_to_daprd.contains(*path) || patterns.iter().any(|glob| glob.is_match(path)));
            let seems = is_given || hinted.contains(file.folder()) || guesses && file.is_below(&SELF_HOSTED_FOLDERS);
            seems && !for_cluster.contains(file.folder())
        };
        let uses_dapr_run = manifests.iter().any(is_self_hosted);
        let namespaced =
            folders(&|file| file.objects.iter().any(|object| object.json()["metadata"]["namespace"].is_string()));
        let has_sign = |folder: &Path| for_cluster.contains(folder) || namespaced.contains(folder);
        let usage = |file: &Manifest| match self.stated(&file.path) {
            Some(usage) => usage,
            None if is_self_hosted(file) => Usage::SelfHosted,
            None if uses_dapr_run && may_guess(file) && !has_sign(file.folder()) => Usage::Uncertain,
            None => Usage::Applied,
        };
        manifests.iter().map(usage).collect()
    }
}
