//! Turns YAML and JSON into JSON values with positions, as kubectl reads them, within fixed limits.
//!
//! No error quotes the text, which may be a Secret.

use std::collections::HashMap;

use granit_parser::{Event, Marker, Options, Parser, ScalarStyle, Tag};
use rules::Positions;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::scalar;

/// Limit of maps and lists within each other.
const MAX_DEPTH: usize = 100;
/// Limit of values in one file. At about 150 bytes each, it bounds the memory.
const MAX_VALUES: usize = 8_000_000;
/// Anchors and aliases may copy this many values, and [`COPIES_PER_VALUE`] for each value written before.
const FREE_COPIES: usize = 100_000;
const COPIES_PER_VALUE: usize = 10;
/// Text counts as one more value for each so many bytes.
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

/// A value with the measures by which an alias of it counts against the limits.
#[derive(Clone)]
struct Node {
    value: Value,
    positions: Positions,
    /// Values in it, and levels below it.
    size: usize,
    height: usize,
}

/// A map or list that is being read.
struct Open {
    node: Node,
    anchor: usize,
    /// The key that waits for its value.
    key: Option<(String, Positions)>,
    /// Values of `<<`.
    merged: Vec<Node>,
    /// Positions of keys that were given again, of which the last counts.
    repeated: HashMap<String, Positions>,
}

#[derive(Default)]
struct Builder {
    open: Vec<Open>,
    anchors: HashMap<usize, Node>,
    written: usize,
    copied: usize,
}

/// Calls `found` with each document.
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
        // Their errors would name the alias, which may be a password that starts with `*`.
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
    // This message would go on with a character of the text.
    let message = message.strip_prefix("unexpected character").map_or(message, |_| "unexpected character");
    if message.contains("recursion limit") { Problem::Depth } else { Problem::Syntax(message.to_owned()) }
}

/// Splits JSON objects that follow each other without `---`, as jq prints them. `None` for any other text.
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
    /// Returns a document when it is complete.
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

    /// Called before values are made.
    fn count(&mut self, written: usize, copied: usize) -> Result<(), Problem> {
        self.written += written;
        self.copied += copied;
        if self.copied > FREE_COPIES + COPIES_PER_VALUE * self.written {
            return Err(Problem::Copies);
        }
        if self.written + self.copied > MAX_VALUES { Err(Problem::Values) } else { Ok(()) }
    }
}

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

    /// Returns the node and its anchor. A map's own keys win over merged ones, and earlier merged ones over later.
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
