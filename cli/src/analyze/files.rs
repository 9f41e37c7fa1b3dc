//! Reads the objects of one file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use rules::{Object, Origin, Positions};
use serde_json::Value;

use super::yaml;

/// Limit of one file, checked before it is parsed.
pub const MAX_MIB: u64 = 64;
const RENDER: &str = "if this is a template, render it first: helm template CHART | kubectl dapr analyze -";
/// Marks of a text that is not YAML, with what to do. The last two come with a copy from a web page.
const CAUSES: [(&str, &str); 4] = [
    ("{{", RENDER),
    ("{%", RENDER),
    ("\u{a0}", "replace the no-break space (U+00A0) in this line or the one before"),
    ("```", "remove the lines with ```"),
];

/// Makes the exit code 2. Each begins with the name of its file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or folder is missing or forbidden.
    #[error("{0}: {1}")]
    Unreadable(String, io::Error),
    /// Nothing of it was parsed.
    #[error("{0}: the file is larger than {MAX_MIB} MiB; split it")]
    TooLarge(String),
    /// With the line of the first wrong byte.
    #[error("{0}:{1}: this is not UTF-8 or UTF-16; save the file as UTF-8")]
    Encoding(String, usize),
    /// It is invalid, or exceeds a limit.
    #[error("{0}:{1}")]
    Yaml(String, yaml::Error),
    /// It is invalid, and the text there shows a likely cause.
    #[error("{0}:{1}; {2}")]
    Explained(String, yaml::Error, &'static str),
    /// Without this error, a failed command before a pipe would pass.
    #[error("no object with apiVersion and kind was found")]
    NoObjects,
}

impl Error {
    /// Whether the text is invalid where it has the marks of a template.
    pub fn is_of_template(&self) -> bool {
        matches!(self, Self::Explained(_, _, RENDER))
    }
}

/// The objects of one text.
#[derive(Default)]
pub struct Parsed {
    pub objects: Vec<Object>,
    /// Whether it has any, also of a kind without rules.
    pub has_objects: bool,
}

pub fn name(path: &Path) -> String {
    path.to_string_lossy().replace(rules::is_active, " ")
}

/// `namespace` applies to objects that name none.
pub fn parse(name: &str, text: &str, namespace: &str) -> Result<Parsed, Error> {
    let (file, mut parsed) = (Arc::from(name), Parsed::default());
    documents(name, text, &mut |value, positions| parsed.add(&file, namespace, value, positions))?;
    Ok(parsed)
}

/// Null if there is none.
pub fn first_document(name: &str, text: &str) -> Result<Value, Error> {
    let mut first = Value::Null;
    documents(name, text, &mut |value, _| {
        if first.is_null() {
            first = value;
        }
    })?;
    Ok(first)
}

/// Those of a file, or of standard input for `-`.
pub fn all_documents(path: &Path) -> Result<Vec<Value>, Error> {
    let (name, mut all) = (name(path), Vec::new());
    let text = if name == "-" { text(&name, io::stdin()) } else { file_text(path) }?;
    documents(&name, &text, &mut |value, _| all.push(value)).map(|()| all)
}

fn documents(name: &str, text: &str, found: &mut impl FnMut(Value, Positions)) -> Result<(), Error> {
    yaml::documents(text, found).map_err(|error| {
        // The parser may notice a mistake only in the next line.
        let lines: Vec<_> =
            text.lines().take(error.line as usize).skip(error.line.saturating_sub(2) as usize).collect();
        match CAUSES.iter().find(|(mark, _)| lines.iter().any(|line| line.contains(mark))) {
            Some((_, advice)) => Error::Explained(name.to_owned(), error, advice),
            None => Error::Yaml(name.to_owned(), error),
        }
    })
}

impl Parsed {
    /// Adds an object, or the items of a list.
    fn add(&mut self, file: &Arc<str>, namespace: &str, mut value: Value, mut positions: Positions) {
        self.has_objects |= value["apiVersion"].is_string() && value["kind"].is_string();
        let item_kind = value["kind"].as_str().and_then(|kind| kind.strip_suffix("List")).map(str::to_owned);
        let items_at = value.as_object().and_then(|map| map.keys().position(|key| key == "items"));
        if let (Some(item_kind), Some(at)) = (item_kind, items_at) {
            let mut items = value["items"].take();
            // The API server leaves both out in the items of a list of one kind.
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

/// PowerShell writes UTF-16 with a byte order mark.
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
    // Files that were joined have the mark at the start of any line.
    Ok(if text.contains('\u{feff}') { text.trim_start_matches('\u{feff}').replace("\n\u{feff}", "\n") } else { text })
}
