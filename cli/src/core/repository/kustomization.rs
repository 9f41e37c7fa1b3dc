//! What a kustomization refers to, and whether it can be built without a download or a plugin.

use std::ffi::OsStr;
use std::path::{Component, Path, PathBuf};

use rules::Object;
use serde_json::Value;

use super::path::clean;
use crate::core::output::words::{items, text};

pub const FILE_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
const RESOURCES: [&str; 3] = ["resources", "bases", "components"];
const PATCHES: [&str; 4] = ["patches", "patchesStrategicMerge", "patchesJson6902", "replacements"];
/// Their configurations can name programs and URLs.
const PLUGINS: [&str; 5] = ["generators", "transformers", "validators", "helmCharts", "helmChartInflationGenerator"];
/// Fields in which nothing is a path.
const TEXTS: [&str; 7] = ["annotations", "commonAnnotations", "commonLabels", "literals", "metadata", "pairs", "patch"];

pub struct Kustomization {
    /// Files, and the folders of other kustomizations.
    pub resources: Vec<PathBuf>,
    /// The files of patches and replacements; inline ones are not among them.
    pub patches: Vec<PathBuf>,
    /// It cannot be built alone.
    pub is_component: bool,
    /// Selectors of the objects that are patched.
    targets: Vec<Value>,
    /// Patches that name their object themselves.
    inline: Vec<String>,
}

/// No reason quotes a URL, which may have a token.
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

/// Kustomize ignores the case of fields.
fn is_among(field: &str, names: &[&str]) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(field))
}

/// The items of these fields.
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

    /// Whether a patch that is no file of its own may change the object. A name in a selector can be a pattern.
    pub fn may_patch(&self, object: &Object) -> bool {
        let kind = text(&object.json()["kind"]);
        let fits = |wanted: &str, found: &str| wanted.is_empty() || wanted == found || wanted.contains(['*', '|', '[']);
        self.targets
            .iter()
            .any(|target| fits(text(&target["kind"]), kind) && fits(text(&target["name"]), object.name()))
            || self.inline.iter().any(|patch| patch.contains(kind) && patch.contains(object.name()))
    }
}

/// The resources of a kustomization in `folder`, and every other text in it that may name a file of that folder.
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

/// Kustomize takes an entry for a Git repository by its form, even if a folder has that name.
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

/// Kustomize downloads any file whose path is a URL.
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
