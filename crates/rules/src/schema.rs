//! The schemas of Dapr's CRDs in a compact form, for the check of unknown, missing and mistyped fields.
//!
//! A test generates `facts/fields.txt` from the chart's CRDs. Each line is `NAME TYPE`, indented by one space for each
//! level, and optionally followed by `required`, and by `=` and the allowed values. The name `*` means the items of a
//! list or the values of a map. At the top level, the name is `Kind/version`.

use std::sync::LazyLock;

use serde_json::Value;

use crate::json::text;
use crate::kind::DAPR_GROUP;

const FACTS: &str = include_str!("../facts/fields.txt");

static KINDS: LazyLock<Vec<Field>> = LazyLock::new(|| fields(&mut FACTS.lines().skip(1).peekable(), 0));

/// The schema of one field, or of a whole resource.
pub struct Field {
    pub name: &'static str,
    /// The JSON type: `object`, `array`, `string`, `integer`, `boolean` or `any`.
    pub value_type: &'static str,
    pub is_required: bool,
    /// The allowed values, separated by `|`. Empty if any value is allowed.
    pub allowed: &'static str,
    pub children: Vec<Field>,
}

/// The schema for the object's `kind` and `apiVersion`. `None` if no CRD serves that combination.
pub fn of(object: &Value) -> Option<&'static Field> {
    let version = text(&object["apiVersion"]).strip_prefix(DAPR_GROUP)?.strip_prefix('/')?;
    versions(text(&object["kind"])).find(|(served, _)| *served == version).map(|(_, schema)| schema)
}

/// The served versions of a kind, with their schemas.
pub fn versions(kind: &str) -> impl Iterator<Item = (&'static str, &'static Field)> {
    KINDS.iter().filter_map(move |root| Some((root.name.strip_prefix(kind)?.strip_prefix('/')?, root)))
}

impl Field {
    /// The schema of the child `name`. For a list or a map, this is the schema that all items share, whatever the name.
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
