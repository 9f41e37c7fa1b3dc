//! Loads the paths given to `analyze` into inventories, the sets of objects on which the rules run. Objects for
//! Kubernetes share one inventory, and each folder for `dapr run` gets its own. Notes on stderr name skipped input that
//! the user may expect to be checked, such as templates and patches.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rules::{Inventory, Kind, Object, Usage};

use super::args::Args;
use super::files::{self, Error, name};
use super::render;
use super::walk::{self, Found};
use crate::core::output::words::{count, printable, some};
use crate::core::repository::Manifest;

/// The objects that `analyze` has read from files.
#[derive(Default)]
pub struct Loaded {
    /// The objects that are meant for Kubernetes. The caller may add the cluster's objects to them.
    pub inventory: Inventory,
    /// The objects that are meant for `dapr run`, by folder. A self-hosted daprd sees only its own folder, so each is
    /// analyzed separately.
    pub(super) self_hosted: BTreeMap<PathBuf, Inventory>,
    /// Whether objects may be missing, because a file could not be read or a chart or overlay could not be rendered.
    pub(super) is_partial: bool,
}

/// Reads the files that `args` names, and with `--render` renders Helm charts and Kustomize overlays. Objects without a
/// namespace get `namespace`. `time` is the timeout for all rendering together.
pub fn read(args: &Args, namespace: &str, time: Duration) -> Result<Loaded, Error> {
    let mut found = walk::find(&args.all_paths(), &args.exclude, namespace)?;
    for (paths, usage) in [(&args.self_hosted, Usage::SelfHosted), (&args.kubernetes, Usage::Applied)] {
        for path in paths {
            found.layout.stated.insert(walk::absolute(path)?, usage);
        }
    }
    let mut loaded = Loaded { is_partial: !found.errors.is_empty(), ..Loaded::default() };
    if args.render {
        let values: Vec<_> = args.values.iter().map(|path| files::file_text(path)).collect::<Result<_, _>>()?;
        loaded.add_rendered(&mut found, &values, namespace, Instant::now() + time);
    }
    let advice = if args.render { "" } else { "; --render checks those of Helm and Kustomize" };
    note("skipped", "template", found.templates.values(), advice);
    note("skipped", "invalid file", &found.invalid, "; they are not YAML, and do not mention dapr.io");
    note("skipped", "hidden folder", &found.hidden, "; name one to check it");
    let patches = found.layout.patches();
    let (patches, manifests): (Vec<_>, Vec<_>) =
        found.manifests.into_iter().partition(|file| !file.is_named && patches.contains(&*file.path));
    note("skipped", "patch file", patches.iter().map(|file| &file.shown), advice);
    let last = (args.has_files() && !found.has_objects).then(|| found.errors.pop().unwrap_or(Error::NoObjects));
    for error in &found.errors {
        eprintln!("error: {}", printable(&error.to_string()));
    }
    last.map_or(Ok(()), Err)?;
    found.manifests = manifests;
    loaded.add_manifests(found, &patches, !args.live);
    // `--complete` declares that an object which is not in the files does not exist. That does not hold if some input
    // could not be read, because the object may be in there.
    for kind in Kind::all().filter(|_| args.complete && !loaded.is_partial) {
        loaded.inventory.mark_listed(kind, None);
    }
    Ok(loaded)
}

/// Prints a line such as "note: skipped 2 templates: a, b" to stderr, unless `paths` is empty.
fn note(verb: &str, noun: &str, paths: impl IntoIterator<Item = impl AsRef<Path>>, advice: &str) {
    let names: BTreeSet<String> = paths.into_iter().map(|path| name(path.as_ref())).collect();
    if !names.is_empty() {
        eprintln!("note: {verb} {}: {}{advice}", count(names.len(), noun), some(&names));
    }
}

impl Loaded {
    /// Renders the charts and overlays, and adds the resulting objects. Their source files are removed from `found`, so
    /// that they are not analyzed as well or reported as skipped. A manifest that the user named explicitly stays.
    fn add_rendered(&mut self, found: &mut Found, values: &[String], namespace: &str, deadline: Instant) {
        let mut take = |shown: &Path, rendered: anyhow::Result<String>| {
            match rendered.and_then(|text| render::objects(shown, &text, namespace)) {
                Ok(objects) => {
                    for object in objects {
                        self.inventory.add(object);
                    }
                    return true;
                }
                Err(error) => eprintln!("error: {} was not rendered: {error:#}", name(shown)),
            }
            self.is_partial = true;
            false
        };
        let is_subchart = |folder: &Path| {
            let parent = folder.parent().filter(|parent| parent.ends_with("charts")).and_then(Path::parent);
            parent.is_some_and(|parent| found.charts.contains_key(parent))
        };
        let mut charts: Vec<&PathBuf> = found.charts.keys().filter(|folder| !is_subchart(folder)).collect();
        charts.retain(|folder| take(&found.charts[*folder], render::chart(folder, values, namespace, deadline)));
        let mut overlays = found.layout.overlays();
        overlays.retain(|folder| take(&found.kustomizations[*folder], render::overlay(folder, deadline)));
        found.has_objects |= !charts.is_empty() || !overlays.is_empty();
        let parts = found.layout.parts(overlays);
        let is_rendered = |path: &Path| {
            let is_part_of =
                |own: &Path| charts.iter().any(|chart| own == *chart || own.starts_with(chart.join("charts")));
            parts.contains(path) || walk::chart_of(path).is_some_and(is_part_of)
        };
        found.templates.retain(|path, _| !is_rendered(path));
        found.manifests.retain(|file| file.is_named || !is_rendered(&file.path));
    }

    /// Adds each manifest's objects to the inventory for Kubernetes, or to that of its `dapr run` folder. `guesses`
    /// allows weak hints, such as folder names, to classify a folder as one for `dapr run`.
    fn add_manifests(&mut self, Found { manifests, layout, .. }: Found, patches: &[Manifest], guesses: bool) {
        let usages = layout.usages(&manifests, guesses);
        let files = manifests.iter().zip(&usages).filter(|(_, usage)| **usage == Usage::SelfHosted);
        let files =
            files.map(|(file, _)| file).filter(|file| layout.stated(&file.path).is_none() && !file.objects.is_empty());
        let advice = "; --kubernetes PATH checks one for a cluster";
        note("`dapr run` seems to read", "folder", files.filter_map(|file| file.shown.parent()), advice);
        let resources = layout.resources();
        let patched: BTreeSet<_> =
            patches.iter().flat_map(|file| &file.objects).map(|object| (object.kind(), object.name())).collect();
        let is_patched = |object: &Object| {
            patched.contains(&(object.kind(), object.name()))
                || layout.kustomizations.values().any(|found| found.may_patch(object))
        };
        for (file, usage) in manifests.into_iter().zip(usages) {
            if usage == Usage::SelfHosted {
                let inventory = self.self_hosted.entry(file.folder().to_owned()).or_default();
                for object in file.objects {
                    // The folder may also be applied to a cluster, so the rules for Kubernetes must not call this
                    // object missing.
                    self.inventory.mark_possible(&object);
                    inventory.add(object.with_usage(usage));
                }
            } else {
                for object in file.objects {
                    let is_base = resources.contains(&*file.path) && is_patched(&object);
                    self.inventory.add(object.with_usage(if is_base { Usage::Patched } else { usage }));
                }
            }
        }
    }
}
