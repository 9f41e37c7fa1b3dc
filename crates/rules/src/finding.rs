//! What a rule found.

use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};

use crate::kind::Kind;
use crate::rule::Rule;
use crate::severity::Severity;

/// A mistake in an object. Its texts have no control characters and no value of a Secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// In JSON, its code.
    #[serde(rename = "code", serialize_with = "code")]
    pub rule: &'static Rule,
    /// That of the rule, unless this case is milder or less certain.
    pub severity: Severity,
    /// The object to correct.
    pub object: Reference,
    /// Such as `spec.metadata[0].name`; empty for the whole object.
    pub field: String,
    /// `None` for an object of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// A clause without a full stop, as are `effect` and `fix`.
    pub problem: String,
    /// What follows if nobody mends it. A condition comes last, because [`Finding::summary`] puts "otherwise" first.
    pub effect: String,
    /// What to do, with the nearest known name if there is one.
    pub fix: String,
    /// IDs of the apps that the object is, names in its scopes, or is used by.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub apps: Vec<String>,
}

/// The object of a finding, shown as `Component shop/carts`. Its texts are safe to print.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Reference {
    /// [`Kind::Other`] for kinds without rules of their own.
    #[serde(skip)]
    pub kind: Kind,
    /// The value of `kind` in the object.
    #[serde(rename = "kind")]
    pub kind_name: String,
    /// Never empty.
    pub namespace: String,
    /// Empty if the API server generates it.
    pub name: String,
}

/// Where the field of a finding begins, shown as `file:line:column`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Position {
    /// The path, as the user gave it.
    pub file: Arc<str>,
    /// From 1.
    pub line: u32,
    /// From 1, in characters.
    pub column: u32,
}

impl Finding {
    /// Whether the app is affected. A resource without scopes affects all apps of its namespace.
    pub fn concerns(&self, namespace: &str, app_id: &str) -> bool {
        let is_for_all = self.apps.is_empty() && self.object.kind.has_scopes();
        self.object.namespace == namespace && (is_for_all || self.apps.iter().any(|app| app == app_id))
    }

    /// One line without the object, for a warning at admission, an Event or a condition. The fix comes before the
    /// effect, because Kubernetes may cut the end.
    pub fn summary(&self) -> String {
        let Self { rule, field, problem, effect, fix, .. } = self;
        let colon = if field.is_empty() { "" } else { ": " };
        format!("{} {field}{colon}{problem}; {fix} (otherwise {effect})", rule.code)
    }
}

fn code<S: Serializer>(rule: &Rule, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(rule.code)
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.severity, self.object, self.summary())
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind_name, self.namespace, self.name)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.file.replace(is_active, " "), self.line, self.column)
    }
}

/// Whether the character changes how a terminal or a browser shows the text around it.
pub fn is_active(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
