//! Reads a `kustomization.yaml`: the resources and patches that it refers to, and whether it is safe to build, which
//! means without downloads or plugins.

use std::ffi::OsStr;
use std::path::{Component, Path, PathBuf};

use rules::Object;
use serde_json::Value;

use super::path::clean;
use crate::core::output::words::{items, text};

pub const FILE_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
const RESOURCES: [&str; 3] = ["resources", "bases", "components"];
const PATCHES: [&str; 4] = ["patches", "patchesStrategicMerge", "patchesJson6902", "replacements"];
/// The fields that configure plugins or Helm charts. They can name programs and URLs, so a kustomization that uses them
/// is not built.
const PLUGINS: [&str; 5] = ["generators", "transformers", "validators", "helmCharts", "helmChartInflationGenerator"];
/// The fields whose values are never file paths, and so are not checked for URLs.
const TEXTS: [&str; 7] = ["annotations", "commonAnnotations", "commonLabels", "literals", "metadata", "pairs", "patch"];

pub struct Kustomization {
    /// The included resources: manifest files, and the folders of other kustomizations.
    pub resources: Vec<PathBuf>,
    /// The files of patches and replacements. Every entry that is a plain string is taken for a path, even if it is an
    /// inline patch.
    pub patches: Vec<PathBuf>,
    /// Whether this is a Kustomize component, which cannot be built on its own.
    pub is_component: bool,
    /// The selectors with which patches and replacements choose their target objects.
    targets: Vec<Value>,
    /// The texts of inline patches without a selector. Such a patch names its target object in its own text.
    inline: Vec<String>,
}

/// Why a kustomization is not built. The messages never quote a URL, because it may contain a token.
#[derive(Debug, thiserror::Error)]
pub enum UnsafeKustomization {
    #[error("it has the field {0}, which can run plugins")]
    Plugin(&'static str),
    #[error("it names a remote resource, and nothing is downloaded")]
    Remote,
    #[error("it names a resource by an absolute path, or above the root")]
    Outside,
    #[error("the name of a field is not ASCII")]
    Field,
}

pub fn is_file_name(name: &OsStr) -> bool {
    FILE_NAMES.iter().any(|known| name.eq_ignore_ascii_case(known))
}

/// Whether `field` is one of `names`, ignoring case as Kustomize does.
fn is_among(field: &str, names: &[&str]) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(field))
}

/// The items of all top-level lists in `json` whose field name is one of `names`.
fn listed<'a>(json: &'a Value, names: &'a [&str]) -> impl Iterator<Item = &'a Value> {
    let fields = json.as_object().into_iter().flatten();
    fields.filter(|(field, _)| is_among(field, names)).flat_map(|(_, list)| items(list))
}

impl Kustomization {
    pub fn new(folder: &Path, json: &Value) -> Self {
        let path = |path: &str| clean(&folder.join(path));
        let patches = || listed(json, &PATCHES);
        let selectors = patches().flat_map(|patch| {
            items(&patch["targets"]).iter().map(|target| &target["select"]).chain([&patch["target"]])
        });
        let untargeted = patches().filter(|patch| patch["target"].is_null());
        Self {
            resources: listed(json, &RESOURCES).filter_map(Value::as_str).map(path).collect(),
            patches: patches().filter_map(|patch| patch.as_str().or(patch["path"].as_str())).map(path).collect(),
            is_component: json["kind"] == "Component",
            targets: selectors.filter(|selector| selector.is_object()).cloned().collect(),
            inline: untargeted.filter_map(|patch| patch.as_str().or(patch["patch"].as_str())).map(Into::into).collect(),
        }
    }

    /// Whether an inline patch, or a patch with a target selector, may change the object. A kind or name in a selector
    /// that looks like a pattern is assumed to match.
    pub fn may_patch(&self, object: &Object) -> bool {
        let kind = text(&object.json()["kind"]);
        let fits = |wanted: &str, found: &str| wanted.is_empty() || wanted == found || wanted.contains(['*', '|', '[']);
        self.targets
            .iter()
            .any(|target| fits(text(&target["kind"]), kind) && fits(text(&target["name"]), object.name()))
            || self.inline.iter().any(|patch| patch.contains(kind) && patch.contains(object.name()))
    }
}

/// Checks that the kustomization in `folder` is safe to build, and returns its inputs. The first list has its
/// resources. The second has every string in it that could name a file below `folder`, whether or not that file exists.
pub fn inputs(folder: &Path, json: &Value) -> Result<(Vec<PathBuf>, Vec<PathBuf>), UnsafeKustomization> {
    if let Some(field) = PLUGINS.into_iter().find(|field| listed(json, &[*field]).next().is_some()) {
        return Err(UnsafeKustomization::Plugin(field));
    }
    let mut texts = Vec::new();
    local_texts("", json, &mut texts)?;
    let resources = listed(json, &RESOURCES).map(|entry| resource(folder, text(entry))).collect::<Result<_, _>>()?;
    let files = texts.into_iter().map(|path| clean(&folder.join(path))).filter(|path| path.starts_with(folder));
    Ok((resources, files.collect()))
}

/// Resolves a resource entry to a local path. An entry that looks like a Git URL is rejected, because Kustomize would
/// fetch it even if a local folder has that name.
fn resource(folder: &Path, entry: &str) -> Result<PathBuf, UnsafeKustomization> {
    if entry.contains([':', '@', '?']) || entry.to_ascii_lowercase().starts_with("github.com") {
        return Err(UnsafeKustomization::Remote);
    }
    let mut path = folder.to_owned();
    for part in Path::new(entry).components() {
        match part {
            Component::Normal(name) => path.push(name),
            Component::CurDir => {}
            Component::ParentDir if path.pop() => {}
            _ => return Err(UnsafeKustomization::Outside),
        }
    }
    Ok(path)
}

/// Collects into `texts` all strings below `value` that may be file paths. Fails if one is an HTTP URL, because
/// Kustomize would download it.
fn local_texts<'a>(field: &str, value: &'a Value, texts: &mut Vec<&'a str>) -> Result<(), UnsafeKustomization> {
    match value {
        _ if !field.is_ascii() => Err(UnsafeKustomization::Field),
        _ if is_among(field, &TEXTS) => Ok(()),
        Value::Object(map) => map.iter().try_for_each(|(field, value)| local_texts(field, value, texts)),
        Value::Array(items) => items.iter().try_for_each(|item| local_texts(field, item, texts)),
        Value::String(text) => {
            let keyed = text.split_once('=').filter(|_| is_among(field, &["files"]));
            let path = keyed.map_or(text.as_str(), |(_, path)| path);
            texts.push(path);
            let is_url = path.split_once(':').is_some_and(|(scheme, _)| is_among(scheme, &["http", "https"]));
            if is_url { Err(UnsafeKustomization::Remote) } else { Ok(()) }
        }
        _ => Ok(()),
    }
}
