//! How a file reaches daprd, and what that changes in the rules.

use serde_json::Value;

use crate::rule::{self, Rule};
use crate::schema::Field;
use crate::severity::Severity;

/// What happens to an object before daprd gets it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Usage {
    /// It is applied to a cluster as it is.
    #[default]
    Applied,
    /// An API server has accepted it. So its CRD has all its fields, also those of a later release.
    Accepted,
    /// Kustomize patches it first, which may add what it lacks.
    Patched,
    /// daprd reads the file itself, as with `dapr run`. No API server judges it.
    SelfHosted,
    /// It may be applied or self-hosted. A field that only the API server requires is then a note.
    Uncertain,
}

static MENDED_BY_PATCHES: [&Rule; 7] = [
    &rule::MISSING_FIELD,
    &rule::MISSING_KEY,
    &rule::VALUE_NOT_ALLOWED,
    &rule::LOOPBACK_ADDRESS,
    &rule::ROUTE_FORMS,
    &rule::BAD_APP_ID,
    &rule::BAD_NAME,
];
static ONLY_IN_KUBERNETES: [&Rule; 3] = [&rule::BAD_NAME, &rule::LOOPBACK_ADDRESS, &rule::MTLS_OF_AN_APP];
/// Of the fields that the CRDs require, daprd needs only these.
const NEEDED_BY_DAPRD: [&str; 4] = ["name", "pubsubname", "topic", "type"];

impl Usage {
    /// Severity and effect of a finding; `None` if it does not apply.
    pub(crate) fn judge(self, rule: &Rule, severity: Severity, effect: String) -> Option<(Severity, String)> {
        Some(match self {
            Self::Patched if MENDED_BY_PATCHES.contains(&rule) => {
                (Severity::Info, format!("{effect}, unless a patch mends it"))
            }
            Self::SelfHosted if ONLY_IN_KUBERNETES.contains(&rule) => return None,
            Self::SelfHosted if *rule == rule::UNKNOWN_FIELD => (Severity::Warning, "daprd ignores the field".into()),
            // Most are the passwords of servers on a developer's machine.
            Self::SelfHosted if *rule == rule::PLAIN_SECRET => (Severity::Info, effect),
            Self::SelfHosted if effect == rule::REFUSED => (severity, "daprd cannot use the object".into()),
            _ => (severity, effect),
        })
    }

    pub(crate) fn requires(self, field: &Field) -> bool {
        field.is_required && (self != Self::SelfHosted || NEEDED_BY_DAPRD.contains(&field.name))
    }
}

/// Rewrites a value as daprd reads it from a file: it takes a number or boolean for a string, and with `ignores_case`
/// a field in any case. The order of entries stays, and with it their positions.
pub(crate) fn read_as_daprd(value: &mut Value, field: &Field, ignores_case: bool) {
    match value {
        Value::Bool(_) | Value::Number(_) if field.value_type == "string" => *value = value.to_string().into(),
        Value::Array(items) => {
            if let Some(field) = field.child("*") {
                for item in items {
                    read_as_daprd(item, field, ignores_case);
                }
            }
        }
        Value::Object(map) => {
            let mut lacking: Vec<&str> = field.children.iter().map(|child| child.name).collect();
            lacking.retain(|name| ignores_case && !map.contains_key(*name));
            for (name, mut child) in std::mem::take(map) {
                let meant = lacking.iter().position(|known| known.eq_ignore_ascii_case(&name));
                let name = meant.map_or(name, |at| lacking.swap_remove(at).to_owned());
                if let Some(field) = field.child(&name) {
                    read_as_daprd(&mut child, field, ignores_case);
                }
                map.insert(name, child);
            }
        }
        _ => {}
    }
}
