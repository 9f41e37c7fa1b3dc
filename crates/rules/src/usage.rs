//! Adjusts the rules to the way in which an object reaches daprd. For example, a file for `dapr run` never passes an
//! API server, and a Kustomize base may lack fields that a patch adds later.

use serde_json::Value;

use crate::rule::{self, Rule};
use crate::schema::Field;
use crate::severity::Severity;

/// How an object gets from its source to daprd, which decides which rules apply to it and how strictly.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Usage {
    /// The object is applied to a cluster unchanged.
    #[default]
    Applied,
    /// An API server has already accepted the object. So the cluster's CRD has all its fields, and none is reported as
    /// unknown, even if it belongs to a later release of Dapr.
    Accepted,
    /// Kustomize patches the object before it is applied, and a patch may add what the object lacks.
    Patched,
    /// daprd reads the file itself, as with `dapr run`. No API server validates the object.
    SelfHosted,
    /// It is unknown whether the object is applied or self-hosted. A missing field that only the API server requires
    /// then has the severity `Info`.
    Uncertain,
}

/// Rules whose findings a Kustomize patch may fix, and which therefore have the severity `Info` for a patched object.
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
    /// Adjusts the severity and the effect of a finding to this usage. Returns `None` if the rule does not apply at
    /// all.
    pub(crate) fn judge(self, rule: &Rule, severity: Severity, effect: String) -> Option<(Severity, String)> {
        Some(match self {
            Self::Patched if MENDED_BY_PATCHES.contains(&rule) => {
                (Severity::Info, format!("{effect}, unless a patch corrects it"))
            }
            Self::SelfHosted if ONLY_IN_KUBERNETES.contains(&rule) => return None,
            Self::SelfHosted if *rule == rule::UNKNOWN_FIELD => (Severity::Warning, "daprd ignores the field".into()),
            // Most credentials in self-hosted files are the passwords of servers on a developer's machine.
            Self::SelfHosted if *rule == rule::PLAIN_SECRET => (Severity::Info, effect),
            Self::SelfHosted if effect == rule::REFUSED => (severity, "daprd cannot use the object".into()),
            _ => (severity, effect),
        })
    }

    pub(crate) fn requires(self, field: &Field) -> bool {
        field.is_required && (self != Self::SelfHosted || NEEDED_BY_DAPRD.contains(&field.name))
    }
}

/// Normalizes `value` to what daprd reads from a file, given its schema `field`. Numbers and booleans become strings
/// where the schema has a string. With `ignores_case`, field names that differ only in case get the schema's spelling.
///
/// The order of entries is kept, so that their positions in the file still match.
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
