//! Reads one manifest file for `analyze`: decodes its text, parses its YAML or JSON documents, and extracts the
//! Kubernetes objects with their positions in the file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use rules::{Object, Origin, Positions};
use serde_json::Value;

use super::yaml;

/// Max size of one file in MiB. It is checked before the file is parsed.
pub const MAX_MIB: u64 = 64;
/// Advice for a file that looks like an unrendered template.
const RENDER: &str = "if this is a template, render it first: helm template CHART | kubectl dapr analyze -";
/// Substrings that explain why a text is not valid YAML, each with the advice to print. The last two, a no-break space
/// and a Markdown code fence, appear in text that was copied from a web page.
const CAUSES: [(&str, &str); 4] = [
    ("{{", RENDER),
    ("{%", RENDER),
    ("\u{a0}", "replace the no-break space (U+00A0) in this line or the one before"),
    ("```", "remove the lines with ```"),
];

/// Why the input of `analyze` could not be read, which makes the exit code 2. In the variants with fields, the first
/// field is the name of the file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or folder cannot be read, for example because it is missing or access is denied.
    #[error("{0}: {1}")]
    Unreadable(String, io::Error),
    /// The file exceeds the size limit, and was not parsed.
    #[error("{0}: the file is larger than {MAX_MIB} MiB; split it")]
    TooLarge(String),
    /// The file is neither UTF-8 nor UTF-16. The number is the line of the first invalid byte.
    #[error("{0}:{1}: this is not UTF-8 or UTF-16; save the file as UTF-8")]
    Encoding(String, usize),
    /// The YAML is invalid, or exceeds a limit of the parser such as the nesting depth.
    #[error("{0}:{1}")]
    Yaml(String, yaml::Error),
    /// The YAML is invalid, and the text near the error shows a likely cause. The last field is the advice for it.
    #[error("{0}:{1}; {2}")]
    Explained(String, yaml::Error, &'static str),
    /// The input has no Kubernetes object at all. This is an error so that `helm template … | kubectl dapr analyze -`
    /// does not pass when Helm has failed and printed nothing.
    #[error("no object with apiVersion and kind was found")]
    NoObjects,
}

impl Error {
    /// Whether parsing failed in or just after a line with template syntax (`{{` or `{%`), so that the file is probably
    /// an unrendered template.
    pub fn is_of_template(&self) -> bool {
        matches!(self, Self::Explained(_, _, RENDER))
    }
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
        let lines: Vec<_> =
            text.lines().take(error.line as usize).skip(error.line.saturating_sub(2) as usize).collect();
        match CAUSES.iter().find(|(mark, _)| lines.iter().any(|line| line.contains(mark))) {
            Some((_, advice)) => Error::Explained(name.to_owned(), error, advice),
            None => Error::Yaml(name.to_owned(), error),
        }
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
    if file.metadata().is_ok_and(|metadata| metadata.len() > MAX_MIB << 20) {
        return Err(Error::TooLarge(name(path)));
    }
    text(&name(path), file)
}

/// Reads `source` up to the size limit, and decodes it as UTF-8, or as UTF-16 if it begins with that byte order mark.
/// PowerShell writes such UTF-16 files.
pub fn text(name: &str, source: impl Read) -> Result<String, Error> {
    let mut bytes = Vec::new();
    let limited = source.take((MAX_MIB << 20) + 1).read_to_end(&mut bytes);
    if limited.map_err(|error| Error::Unreadable(name.to_owned(), error))? as u64 > MAX_MIB << 20 {
        return Err(Error::TooLarge(name.to_owned()));
    }
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = rest.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => String::from_utf8(bytes).map_err(|bad| {
            let before = &bad.as_bytes()[..bad.utf8_error().valid_up_to()];
            Error::Encoding(name.to_owned(), before.split(|byte| *byte == b'\n').count())
        })?,
    };
    // Concatenated files can have a byte order mark at the start of any line, not only of the first.
    Ok(if text.contains('\u{feff}') { text.trim_start_matches('\u{feff}').replace("\n\u{feff}", "\n") } else { text })
}
