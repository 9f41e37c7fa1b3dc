//! Reads one manifest file for `analyze`: decodes its text, parses its YAML or JSON documents, and extracts the
//! Kubernetes objects with their positions in the file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use rules::{Object, Origin, Positions};
use serde_json::Value;

use super::yaml;

/// Why the input of `analyze` could not be read, which makes the exit code 2. In the variants with fields, the first
/// field is the name of the file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or folder cannot be read, for example because it is missing, access is denied, or it is too large or not text.
    #[error("{0}: {1}")]
    Unreadable(String, io::Error),
    /// The YAML is invalid, or exceeds a limit of the parser such as the nesting depth.
    #[error("{0}:{1}")]
    Yaml(String, yaml::Error),
    /// The YAML is invalid in or just after a line with `{{` or `{%`, so the file is probably an unrendered template.
    #[error("{0}:{1}; if this is a template, render it first: helm template CHART | kubectl dapr analyze -")]
    Template(String, yaml::Error),
    /// The input has no Kubernetes object at all. This is an error so that `helm template … | kubectl dapr analyze -`
    /// does not pass when Helm has failed and printed nothing.
    #[error("no object with apiVersion and kind was found")]
    NoObjects,
}

/// The objects parsed from one file, as far as the rules know their kinds.
#[derive(Default)]
pub struct Parsed {
    pub objects: Vec<Object>,
    /// Whether the file has any Kubernetes object, including those of kinds that are left out of `objects`.
    pub has_objects: bool,
}

/// The path as shown in messages, with control characters replaced by spaces.
pub fn name(path: &Path) -> String {
    path.to_string_lossy().replace(rules::is_active, " ")
}

/// Parses the objects in `text`, the content of the file `name`. Objects without a namespace get `namespace`.
pub fn parse(name: &str, text: &str, namespace: &str) -> Result<Parsed, Error> {
    let (file, mut parsed) = (Arc::from(name), Parsed::default());
    documents(name, text, &mut |value, positions| parsed.add(&file, namespace, value, positions))?;
    Ok(parsed)
}

/// Parses `text` and returns its first non-empty YAML document, or null if there is none.
pub fn first_document(name: &str, text: &str) -> Result<Value, Error> {
    let mut first = Value::Null;
    documents(name, text, &mut |value, _| {
        if first.is_null() {
            first = value;
        }
    })?;
    Ok(first)
}

/// Reads and parses all YAML documents of a file, or of standard input if `path` is `-`.
pub fn all_documents(path: &Path) -> Result<Vec<Value>, Error> {
    let (name, mut all) = (name(path), Vec::new());
    let text = if name == "-" { text(&name, io::stdin()) } else { file_text(path) }?;
    documents(&name, &text, &mut |value, _| all.push(value)).map(|()| all)
}

fn documents(name: &str, text: &str, found: &mut impl FnMut(Value, Positions)) -> Result<(), Error> {
    yaml::documents(text, found).map_err(|error| {
        // Look at the error's line and the one before, because the parser may notice a mistake one line late.
        let mut lines = text.lines().take(error.line as usize).skip(error.line.saturating_sub(2) as usize);
        let is_template = lines.any(|line| line.contains("{{") || line.contains("{%"));
        if is_template { Error::Template(name.to_owned(), error) } else { Error::Yaml(name.to_owned(), error) }
    })
}

impl Parsed {
    /// Adds `value` if it is an object. For a Kubernetes `List` or a plain array, adds each item instead.
    fn add(&mut self, file: &Arc<str>, namespace: &str, mut value: Value, mut positions: Positions) {
        self.has_objects |= value["apiVersion"].is_string() && value["kind"].is_string();
        let item_kind = value["kind"].as_str().and_then(|kind| kind.strip_suffix("List")).map(str::to_owned);
        let items_at = value.as_object().and_then(|map| map.keys().position(|key| key == "items"));
        if let (Some(item_kind), Some(at)) = (item_kind, items_at) {
            let mut items = value["items"].take();
            // In a list of one kind, such as a `PodList`, the API server omits `apiVersion` and `kind` from the items.
            let objects = items.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut);
            for item in objects.filter(|_| !item_kind.is_empty()) {
                item.entry("apiVersion").or_insert_with(|| value["apiVersion"].clone());
                item.entry("kind").or_insert_with(|| item_kind.as_str().into());
            }
            self.add(file, namespace, items, positions.children.swap_remove(at));
        } else if let Value::Array(items) = value {
            items
                .into_iter()
                .zip(positions.children)
                .for_each(|(item, positions)| self.add(file, namespace, item, positions));
        } else if let Some(object) = Object::new(value, namespace) {
            self.has_objects = true;
            self.objects.push(object.with_origin(Origin { file: file.clone(), positions }));
        }
    }
}

pub fn file_text(path: &Path) -> Result<String, Error> {
    let file = File::open(path).map_err(|error| Error::Unreadable(name(path), error))?;
    text(&name(path), file)
}

/// Reads the text of `source`, up to the size limit.
pub fn text(name: &str, source: impl Read) -> Result<String, Error> {
    literals::text_file::read(source).map_err(|error| Error::Unreadable(name.to_owned(), error))
}
