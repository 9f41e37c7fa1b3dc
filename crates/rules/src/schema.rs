//! The fields of Dapr's resources.
//!
//! `facts/fields.txt` is generated from the chart's CRDs by a test. Each line is `NAME TYPE`, indented by its depth, and
//! may go on with `required` and with `=` and the allowed values. The name `*` stands for the items of a list or map.
//! At depth 0 the name is `Kind/version`.

use std::sync::LazyLock;

use serde_json::Value;

use crate::json::text;
use crate::kind::DAPR_GROUP;

const FACTS: &str = include_str!("../facts/fields.txt");

static KINDS: LazyLock<Vec<Field>> = LazyLock::new(|| fields(&mut FACTS.lines().skip(1).peekable(), 0));

pub struct Field {
    pub name: &'static str,
    /// `object`, `array`, `string`, `integer`, `boolean` or `any`.
    pub value_type: &'static str,
    pub is_required: bool,
    /// Separated by `|`; empty if any value is allowed.
    pub allowed: &'static str,
    pub children: Vec<Field>,
}

/// `None` if no CRD serves the object's kind and version.
pub fn of(object: &Value) -> Option<&'static Field> {
    let version = text(&object["apiVersion"]).strip_prefix(DAPR_GROUP)?.strip_prefix('/')?;
    versions(text(&object["kind"])).find(|(served, _)| *served == version).map(|(_, schema)| schema)
}

/// The served versions of a kind, with their schemas.
pub fn versions(kind: &str) -> impl Iterator<Item = (&'static str, &'static Field)> {
    KINDS.iter().filter_map(move |root| Some((root.name.strip_prefix(kind)?.strip_prefix('/')?, root)))
}

impl Field {
    /// The field with this name, or that of all items.
    pub fn child(&self, name: &str) -> Option<&Field> {
        self.children.iter().find(|child| child.name == name || child.name == "*")
    }
}

fn fields(lines: &mut std::iter::Peekable<impl Iterator<Item = &'static str>>, depth: usize) -> Vec<Field> {
    let mut all = Vec::new();
    while let Some(line) = lines.next_if(|line| line.len() - line.trim_start().len() == depth) {
        let (head, allowed) = line.split_once(" = ").unwrap_or((line, ""));
        let mut words = head.split_whitespace();
        let [name, value_type, required] = [(); 3].map(|()| words.next().unwrap_or_default());
        let children = fields(lines, depth + 1);
        all.push(Field { name, value_type, is_required: !required.is_empty(), allowed, children });
    }
    all
}
