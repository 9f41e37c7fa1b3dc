//! The result of the checks: a [`Finding`] describes one mistake in one object, with its effect and its fix.

use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};

use crate::kind::Kind;
use crate::rule::Rule;
use crate::severity::Severity;

/// A mistake in an object. Its texts have no control characters and no value of a Secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The rule that the object violates. It is serialized as its code, such as `DAPR1003`.
    #[serde(rename = "code", serialize_with = "code")]
    pub rule: &'static Rule,
    /// The severity of the rule, or a lower one if this case is milder or less certain.
    pub severity: Severity,
    /// The object to correct.
    pub object: Reference,
    /// Path of the field with the mistake, such as `spec.metadata[0].name`. Empty if the finding is about the whole
    /// object.
    pub field: String,
    /// Where the field is in its file. `None` if the object was not read from a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// What is wrong. Like `effect` and `fix`, this is a clause without a full stop, so that they can be joined.
    pub problem: String,
    /// What happens if the mistake stays. [`Finding::summary`] puts "otherwise" before this text, so a condition such
    /// as "unless …" must come at its end.
    pub effect: String,
    /// How to fix the mistake. For a misspelling, this suggests the most similar known name.
    pub fix: String,
    /// IDs of the affected apps: the app of a workload, the `scopes` of a resource, or the apps that use a
    /// Configuration.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub apps: Vec<String>,
}

/// The object of a finding, shown as `Component shop/carts`. Its texts are safe to print.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Reference {
    /// The object's kind; [`Kind::Other`] for kinds without rules of their own.
    #[serde(skip)]
    pub kind: Kind,
    /// The value of `kind` in the object.
    #[serde(rename = "kind")]
    pub kind_name: String,
    /// The object's namespace, or the default namespace if it names none.
    pub namespace: String,
    /// The object's name. Empty if the API server is to generate it from `generateName`.
    pub name: String,
}

/// Where the field of a finding begins, shown as `file:line:column`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Position {
    /// Path of the file, as the user gave it.
    pub file: Arc<str>,
    /// Line number, starting at 1.
    pub line: u32,
    /// Column in characters, starting at 1.
    pub column: u32,
}

impl Finding {
    /// Whether the finding affects this app. A resource that could have `scopes` but has none affects all apps of its
    /// namespace.
    pub fn concerns(&self, namespace: &str, app_id: &str) -> bool {
        let is_for_all = self.apps.is_empty() && self.object.kind.has_scopes();
        self.object.namespace == namespace && (is_for_all || self.apps.iter().any(|app| app == app_id))
    }

    /// The finding as one line that does not name the object, for an admission warning, an Event or a status condition.
    /// The fix comes before the effect, because Kubernetes may truncate the text.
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

/// Whether `c` is a control character or a bidirectional formatting character. These can change how a terminal or a
/// browser shows the text around them.
pub fn is_active(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
