//! What the files of a repository are for: which are patches or templates, and which are read by `dapr run`.
//!
//! All paths here are absolute and [`clean`].

pub mod dapr_run;
pub mod glob;
pub mod kustomization;
mod path;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use rules::{Object, Usage};

use self::kustomization::Kustomization;
pub use self::path::clean;

/// Names of folders that say where their files are used.
const CLUSTER_FOLDERS: [&str; 9] = ["aks", "deploy", "eks", "gke", "helm", "k8s", "kube", "kubernetes", "manifests"];
const SELF_HOSTED_FOLDERS: [&str; 4] = [".dapr", "self-hosted", "selfhosted", "standalone"];

/// A file with objects.
pub struct Manifest {
    pub path: PathBuf,
    /// The path as the user gave it.
    pub shown: PathBuf,
    /// Whether the user named the file itself. It is then never skipped.
    pub is_named: bool,
    pub objects: Vec<Object>,
}

/// What the flags and the other files say about the manifests.
#[derive(Default)]
pub struct Layout {
    /// Files and folders of `--self-hosted` and `--kubernetes`.
    pub stated: BTreeMap<PathBuf, Usage>,
    /// The key is the folder of the `kustomization.yaml`.
    pub kustomizations: BTreeMap<PathBuf, Kustomization>,
    /// Files and folders that a run file or a Compose file gives to daprd.
    pub given_to_daprd: BTreeSet<PathBuf>,
    /// Folders that a script or a page may give to daprd.
    pub mentioned: BTreeSet<PathBuf>,
    /// Files and folders that a script or a page gives to `kubectl apply`.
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

    /// Files that are only a part of an object.
    pub fn patches(&self) -> BTreeSet<&Path> {
        let patches = self.kustomizations.values().flat_map(|found| &found.patches).map(PathBuf::as_path);
        let resources = self.resources();
        patches.filter(|path| !resources.contains(path)).collect()
    }

    /// The folders of the kustomizations that are no base or component of another.
    pub fn overlays(&self) -> Vec<&Path> {
        let resources = self.resources();
        let overlays = self.kustomizations.iter().filter(|(_, found)| !found.is_component);
        overlays.map(|(folder, _)| folder.as_path()).filter(|folder| !resources.contains(folder)).collect()
    }

    /// The files and folders of which these overlays are built.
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

    /// What a flag says about the file or its nearest folder.
    pub fn stated(&self, path: &Path) -> Option<Usage> {
        path.ancestors().find_map(|path| self.stated.get(path)).copied()
    }

    /// The usage of each manifest. With `guesses`, hints count too. A repository that has folders for `dapr run` may
    /// have more of them, so there a folder without any sign is uncertain.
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
                .any(|path| self.given_to_daprd.contains(*path) || patterns.iter().any(|glob| glob.matches(path)));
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
