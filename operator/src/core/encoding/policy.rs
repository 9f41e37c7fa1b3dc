//! The grants of a WorkflowAccessPolicy that a release of daprd can enforce.
//!
//! A sidecar grants too much in two cases. It ignores conditions of later releases, such as `requires` before 1.19.
//! And it skips a whole policy that its own copy of the CRD refuses; without any policy it allows every call. So such
//! grants are removed, and the policy is sent even if no rule is left: then it denies everything
//! (docs/compatibility/operator.md#workflow-access-policies).

use crds::go::{Field, GoType};
use crds::workflow_access_policy::{EventType, MAX_ENTRIES, MAX_NAME, MAX_REQUIRED_EVENTS, Operation};
use runtime::log_limiter::cut;
use serde_json::Value;

use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::sidecar_version::SidecarVersion;

/// The versions that may get fewer grants than a policy has. The CRD of later ones may allow more than we know.
pub const RESTRICTED: [SidecarVersion; 3] = [SidecarVersion::V1_18, SidecarVersion::V1_19, SidecarVersion::Unknown];

/// Removes from `spec` what a sidecar of this version cannot enforce. Returns the reason of the first removal.
pub fn restrict(spec: &mut Value, version: SidecarVersion) -> Option<String> {
    let mut filter = Filter {
        knows_requires: version == SidecarVersion::V1_19,
        has_limits: version != SidecarVersion::V1_18,
        lacks_newer_fields: version != SidecarVersion::Unknown,
        reason: None,
    };
    filter.retain(spec, "spec", "rules", Filter::rule);
    filter.reason
}

/// Why sidecars of 1.19 would skip a policy with this `spec`.
pub fn invalid(mut spec: Value) -> Option<String> {
    let mut filter = Filter { knows_requires: true, has_limits: true, lacks_newer_fields: false, reason: None };
    filter.retain(&mut spec, "spec", "rules", Filter::rule);
    filter.reason
}

/// `Err`: the field, what was found and what is allowed.
type Checked = Result<(), String>;

struct Filter {
    knows_requires: bool,
    /// Whether lists and names have a largest size.
    has_limits: bool,
    /// Whether the sidecar is known to have no field that this release lacks.
    lacks_newer_fields: bool,
    reason: Option<String>,
}

impl Filter {
    /// Keeps the entries of a list that pass `check`, and returns their number.
    fn retain(
        &mut self,
        parent: &mut Value,
        path: &str,
        key: &str,
        check: impl Fn(&mut Self, &mut Value, &str) -> Checked,
    ) -> usize {
        let Some(entries) = parent.get_mut(key).and_then(Value::as_array_mut) else {
            return 0;
        };
        let (found, mut place) = (entries.len(), 0);
        entries.retain_mut(|entry| {
            let path = format!("{path}.{key}[{place}]");
            let checked = self.known_fields(entry, &path, key).and_then(|()| check(self, entry, &path));
            place += 1;
            checked.map_err(|reason| self.note(reason)).is_ok()
        });
        if self.has_limits && entries.len() > MAX_ENTRIES {
            self.note(format!("{path}.{key} has {found} entries where {MAX_ENTRIES} are allowed"));
            entries.truncate(MAX_ENTRIES);
        }
        entries.len()
    }

    /// Any field of a newer CRD may be a condition, unless it is empty. `key`: the list that has the entry.
    fn known_fields(&self, entry: &Value, path: &str, key: &str) -> Checked {
        let known = fields_of_entries(ApiKind::WorkflowAccessPolicy.root().fields, key).unwrap_or_default();
        let is_set = |value: &Value| !["null", "false", "0", "\"\"", "[]", "{}"].contains(&&*value.to_string());
        let mut members = entry.as_object().filter(|_| self.lacks_newer_fields).into_iter().flatten();
        match members.find(|(name, value)| known.iter().all(|field| field.key != *name) && is_set(value)) {
            Some((name, _)) => Err(format!("{path} has {:?}, which daprd ignores up to 1.19", cut(name))),
            None => Ok(()),
        }
    }

    fn note(&mut self, reason: String) {
        self.reason.get_or_insert(reason);
    }

    fn rule(&mut self, rule: &mut Value, path: &str) -> Checked {
        if self.retain(rule, path, "callers", |filter, caller, path| filter.name(caller, path, "appID")) == 0 {
            return Err(format!("{path} has no callers"));
        }
        let workflows = self.retain(rule, path, "workflows", Self::workflow);
        let activities = self.retain(rule, path, "activities", |filter, activity, path| filter.grant(activity, path));
        if workflows + activities == 0 { Err(format!("{path} has neither workflows nor activities")) } else { Ok(()) }
    }

    fn workflow(&mut self, workflow: &mut Value, path: &str) -> Checked {
        self.grant(workflow, path)?;
        if !list(workflow, "requires").is_empty() && list(workflow, "operations") != ["schedule"] {
            return Err(format!("{path} has requires, which is allowed only with the one operation schedule"));
        }
        let is_known = |_: &mut Self, operation: &mut Value, path: &str| one_of(operation, path, Operation::TEXTS);
        match self.retain(workflow, path, "operations", is_known) {
            0 => Err(format!("{path} has no operations")),
            found if self.has_limits && found > Operation::TEXTS.len() => Err(format!("{path} repeats operations")),
            _ => Ok(()),
        }
    }

    /// An entry of `workflows` or `activities`. A part of its condition is never removed.
    fn grant(&self, grant: &Value, path: &str) -> Checked {
        self.name(grant, path, "name")?;
        let events = list(grant, "requires");
        if !events.is_empty() && !self.knows_requires {
            return Err(format!("{path} has requires, which daprd ignores before 1.19"));
        }
        if events.len() > MAX_REQUIRED_EVENTS {
            let found = events.len();
            return Err(format!("{path}.requires has {found} entries where {MAX_REQUIRED_EVENTS} are allowed"));
        }
        events.iter().enumerate().try_for_each(|(place, event)| {
            let path = format!("{path}.requires[{place}]");
            self.known_fields(event, &path, "requires")?;
            one_of(&event["eventType"], &format!("{path}.eventType"), EventType::TEXTS)?;
            self.name(event, &path, "name")?;
            self.name(event, &path, "appID")
        })
    }

    fn name(&self, parent: &Value, path: &str, key: &str) -> Checked {
        let found = parent[key].as_str().unwrap_or_default().chars().count();
        if found == 0 || self.has_limits && found > MAX_NAME {
            return Err(format!("{path}.{key} has {found} characters where 1 to {MAX_NAME} are allowed"));
        }
        Ok(())
    }
}

fn fields_of_entries(fields: &'static [Field], key: &str) -> Option<&'static [Field]> {
    fields.iter().find_map(|field| match field.go_type {
        GoType::List(&GoType::Struct(below)) if field.key == key => Some(below),
        GoType::List(&GoType::Struct(below)) | GoType::Struct(below) => fields_of_entries(below, key),
        _ => None,
    })
}

fn list<'a>(parent: &'a Value, key: &str) -> &'a [Value] {
    parent[key].as_array().map(Vec::as_slice).unwrap_or_default()
}

fn one_of(value: &Value, path: &str, allowed: &[&str]) -> Checked {
    let found = value.as_str().unwrap_or_default();
    if allowed.contains(&found) {
        return Ok(());
    }
    Err(format!("{path} is {:?} where one of {} is allowed", cut(found), allowed.join(", ")))
}

#[cfg(test)]
mod tests;
