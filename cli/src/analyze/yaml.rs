//! Parses YAML and JSON, by rules modelled on kubectl's, into JSON values with the line and column of each. Fixed
//! limits on depth, size and alias expansion bound the memory that a file can take.
//!
//! Error messages never quote the input, because it may be a Secret.

use std::collections::HashMap;

use granit_parser::{Event, Marker, Options, Parser, ScalarStyle, Tag};
use rules::Positions;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::scalar;

/// Max nesting depth of maps and lists.
const MAX_DEPTH: usize = 100;
/// Max number of values in one file. Each takes about 150 bytes, so this bounds the memory.
const MAX_VALUES: usize = 8_000_000;
/// Limit of alias expansion: anchors and aliases may copy this many values, plus [`COPIES_PER_VALUE`] for each value
/// that the file has spelled out so far.
const FREE_COPIES: usize = 100_000;
const COPIES_PER_VALUE: usize = 10;
/// A long string counts against the limits as one extra value for every 128 bytes.
const BYTES_PER_VALUE: usize = 128;

#[derive(Debug, thiserror::Error)]
#[error("{line}:{column}: {problem}")]
pub struct Error {
    pub line: u32,
    column: u32,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("this is not YAML: {0}")]
    Syntax(String),
    #[error("a key is a map or list")]
    ComplexKey,
    #[error("`<<` needs a map or a list of maps")]
    Merge,
    #[error("an alias names no anchor that ends before it in this document")]
    Alias,
    #[error("maps and lists are nested deeper than {MAX_DEPTH} levels")]
    Depth,
    #[error("aliases copy more than {FREE_COPIES} values and {COPIES_PER_VALUE} times those that are written")]
    Copies,
    #[error("the file has more than {MAX_VALUES} values; split it")]
    Values,
}

/// A parsed value, with the size and height that count against the limits when an alias copies it.
#[derive(Clone)]
struct Node {
    value: Value,
    positions: Positions,
    /// The number of values in this node, including itself.
    size: usize,
    /// The levels of maps and lists in this node; 0 for a scalar.
    height: usize,
}

/// A map or list whose end the parser has not reached yet.
struct Open {
    node: Node,
    /// The parser's ID of the node's anchor; 0 if it has none.
    anchor: usize,
    /// In a map, the key that has been read and whose value comes next.
    key: Option<(String, Positions)>,
    /// The values of merge keys (`<<`). They are merged in when the map ends.
    merged: Vec<Node>,
    /// For each duplicate key, the position of its last occurrence, whose value wins.
    repeated: HashMap<String, Positions>,
}

/// Builds documents from the parser's events.
#[derive(Default)]
struct Builder {
    open: Vec<Open>,
    anchors: HashMap<usize, Node>,
    /// The number of values that the file has spelled out so far.
    written: usize,
    /// The number of values that anchors and aliases have copied so far.
    copied: usize,
}

/// Parses `text`, and calls `found` with the value and the positions of each document.
pub fn documents(text: &str, found: &mut impl FnMut(Value, Positions)) -> Result<(), Error> {
    let (mut builder, mut lines_before) = (Builder::default(), 0);
    for part in json_values(text).unwrap_or_else(|| vec![text]) {
        let at = |marker: &Marker| Positions {
            line: u32::try_from(lines_before + marker.line()).unwrap_or(u32::MAX),
            column: u32::try_from(marker.col() + 1).unwrap_or(u32::MAX),
            children: Vec::new(),
        };
        let error = |marker: &Marker, problem| Error { line: at(marker).line, column: at(marker).column, problem };
        let mut options = Options::default();
        options.set_emit_comments(false);
        (options.flow_nesting_limit, options.block_nesting_limit) = (2 * MAX_DEPTH, 2 * MAX_DEPTH);
        // Report unknown aliases ourselves. The parser's own error would name the alias, which may really be a password
        // that starts with `*`.
        options.emit_unresolved_aliases = true;
        for event in Parser::new_from_str_with_options(part, options) {
            let (event, span) = event.map_err(|bad| error(bad.marker(), syntax(&bad.info())))?;
            if let Some(document) = builder.step(event, at(&span.start)).map_err(|bad| error(&span.start, bad))? {
                found(document.value, document.positions);
            }
        }
        lines_before += part.matches('\n').count();
    }
    Ok(())
}

fn syntax(message: &str) -> Problem {
    // The parser's message ends with the offending character, which must not be shown.
    let message = message.strip_prefix("unexpected character").map_or(message, |_| "unexpected character");
    if message.contains("recursion limit") { Problem::Depth } else { Problem::Syntax(message.to_owned()) }
}

/// Splits a text of concatenated JSON objects without `---`, as jq prints them, into one part per object. `None` for
/// any other text.
fn json_values(text: &str) -> Option<Vec<&str>> {
    text.trim_start().strip_prefix('{')?;
    let (mut values, mut parts, mut start) =
        (serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>(), Vec::new(), 0);
    while let Some(value) = values.next() {
        value.ok()?;
        parts.push(&text[start..values.byte_offset()]);
        start = values.byte_offset();
    }
    Some(parts)
}

impl Builder {
    /// Handles one parser event. Returns the document if the event completes one.
    fn step(&mut self, event: Event<'_>, positions: Positions) -> Result<Option<Node>, Problem> {
        let (node, anchor) = match event {
            Event::MappingStart(_, anchor, _) => return self.start(Map::new().into(), positions, anchor),
            Event::SequenceStart(_, anchor, _) => return self.start(Value::Array(Vec::new()), positions, anchor),
            Event::MappingEnd | Event::SequenceEnd => match self.open.pop() {
                Some(open) => open.finish()?,
                None => return Ok(None),
            },
            Event::Scalar(text, style, anchor, tag) => {
                let size = 1 + text.len() / BYTES_PER_VALUE;
                self.count(size, 0)?;
                let is_key = self.open.last().is_some_and(|open| open.node.value.is_object() && open.key.is_none());
                let is_text = is_key || is_text(style, tag.as_deref());
                let value = if is_text { text.into() } else { scalar::resolve(&text) };
                (Node { value, positions, size, height: 0 }, anchor)
            }
            Event::Alias(anchor) => {
                self.count(0, self.anchors.get(&anchor).ok_or(Problem::Alias)?.size)?;
                (self.anchors[&anchor].clone(), 0)
            }
            Event::UnresolvedAlias(_) => return Err(Problem::Alias),
            _ => return Ok(None),
        };
        if self.open.len() + node.height > MAX_DEPTH {
            return Err(Problem::Depth);
        }
        if anchor != 0 {
            self.count(0, node.size)?;
            self.anchors.insert(anchor, node.clone());
        }
        let Some(parent) = self.open.last_mut() else {
            self.anchors = HashMap::new();
            return Ok(Some(node));
        };
        parent.add(node).map(|()| None)
    }

    fn start(&mut self, value: Value, positions: Positions, anchor: usize) -> Result<Option<Node>, Problem> {
        if self.open.len() == MAX_DEPTH {
            return Err(Problem::Depth);
        }
        self.count(1, 0)?;
        let node = Node { value, positions, size: 1, height: 1 };
        self.open.push(Open { node, anchor, key: None, merged: Vec::new(), repeated: HashMap::new() });
        Ok(None)
    }

    /// Counts new values against the limits. It is called before they are allocated, so that an oversized alias is
    /// never expanded.
    fn count(&mut self, written: usize, copied: usize) -> Result<(), Problem> {
        self.written += written;
        self.copied += copied;
        if self.copied > FREE_COPIES + COPIES_PER_VALUE * self.written {
            return Err(Problem::Copies);
        }
        if self.written + self.copied > MAX_VALUES { Err(Problem::Values) } else { Ok(()) }
    }
}

/// Whether a scalar is a string whatever its content: by its tag, or without a tag because it is quoted or a block.
fn is_text(style: ScalarStyle, tag: Option<&Tag>) -> bool {
    match tag.map(Tag::core_suffix) {
        None => style != ScalarStyle::Plain,
        Some(suffix) => !matches!(suffix, Some("int" | "float" | "bool" | "null")),
    }
}

impl Open {
    fn add(&mut self, child: Node) -> Result<(), Problem> {
        self.node.size += child.size;
        self.node.height = self.node.height.max(child.height + 1);
        let children = &mut self.node.positions.children;
        match (&mut self.node.value, self.key.take()) {
            (Value::Array(items), _) => {
                items.push(child.value);
                children.push(child.positions);
            }
            (_, Some((key, _))) if key == "<<" => self.merged.push(child),
            (Value::Object(map), Some((key, of_key))) => {
                let positions = Positions { children: child.positions.children, ..of_key };
                match map.entry(key) {
                    serde_json::map::Entry::Vacant(entry) => {
                        entry.insert(child.value);
                        children.push(positions);
                    }
                    serde_json::map::Entry::Occupied(mut entry) => {
                        entry.insert(child.value);
                        self.repeated.insert(entry.key().clone(), positions);
                    }
                }
            }
            _ => {
                let key = match child.value {
                    Value::String(key) => key,
                    Value::Array(_) | Value::Object(_) => return Err(Problem::ComplexKey),
                    other => other.to_string(),
                };
                self.key = Some((key, child.positions));
            }
        }
        Ok(())
    }

    /// Completes the map or list, and returns it with its anchor ID. Merge keys are applied here: a map's own keys win
    /// over merged ones, and an earlier merged map wins over a later one.
    fn finish(mut self) -> Result<(Node, usize), Problem> {
        let children = &mut self.node.positions.children;
        if let Value::Object(map) = &mut self.node.value {
            for (key, positions) in map.keys().zip(children.iter_mut()) {
                if let Some(last) = self.repeated.remove(key) {
                    *positions = last;
                }
            }
            let sources = self.merged.into_iter().flat_map(|Node { value, positions, .. }| match value {
                Value::Array(maps) => maps.into_iter().zip(positions.children).collect(),
                map => vec![(map, positions)],
            });
            for (source, positions) in sources {
                let Value::Object(source) = source else { return Err(Problem::Merge) };
                for ((key, value), positions) in source.into_iter().zip(positions.children) {
                    if !map.contains_key(&key) {
                        map.insert(key, value);
                        children.push(positions);
                    }
                }
            }
        }
        Ok((self.node, self.anchor))
    }
}
