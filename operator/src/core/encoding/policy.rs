//! Removes from a WorkflowAccessPolicy the grants that a given release of daprd cannot enforce.
//!
//! A sidecar would allow too much in two cases. It ignores conditions that later releases added, such as `requires`
//! before 1.19. And it skips a whole policy that its own copy of the CRD refuses, and without any policy it allows
//! every call. So the operator removes such grants. It sends the policy even if no rule is left, because an empty
//! policy denies everything (docs/compatibility/operator.md#workflow-access-policies).

use crds::go::{Field, GoType};
use crds::workflow_access_policy::{EventType, MAX_ENTRIES, MAX_NAME, MAX_REQUIRED_EVENTS, Operation};
use runtime::log_limiter::cut;
use serde_json::Value;

use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::sidecar_version::SidecarVersion;

/// The versions of sidecars for which grants may be removed. Releases after 1.19 get the policy unchanged, because
/// their CRD may allow more than this operator knows.
pub const RESTRICTED: [SidecarVersion; 3] = [SidecarVersion::V1_18, SidecarVersion::V1_19, SidecarVersion::Unknown];

/// Removes from `spec` what a sidecar of this version cannot enforce. Returns the reason of the first removal. If the
/// version is unknown, grants with fields that are newer than this operator are kept.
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

/// Why sidecars of 1.19 would skip a policy with this `spec`; `None` if it is valid for them.
pub fn invalid(mut spec: Value) -> Option<String> {
    let mut filter = Filter { knows_requires: true, has_limits: true, lacks_newer_fields: false, reason: None };
    filter.retain(&mut spec, "spec", "rules", Filter::rule);
    filter.reason
}

/// The result of checking one entry. The error names the field, what was found and what is allowed.
type Checked = Result<(), String>;

/// Walks a policy, and removes the entries that a sidecar with the given abilities cannot enforce.
struct Filter {
    /// Whether the sidecar enforces the condition `requires`.
    knows_requires: bool,
    /// Whether the sidecar enforces the CRD's maximum lengths of lists and names.
    has_limits: bool,
    /// Whether the sidecar is known to ignore every field that this operator does not know. Entries that set such a
    /// field are then removed.
    lacks_newer_fields: bool,
    /// Why the first entry was removed.
    reason: Option<String>,
}

impl Filter {
    /// Filters the list `key` of `parent`: keeps the entries that pass `check`, up to the maximum length. Returns how
    /// many remain. `path` is the path of `parent`, for messages.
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

    /// Rejects an entry that sets a field of a newer CRD, because that field may be a condition which the sidecar would
    /// ignore. Empty values are allowed. `key` is the name of the list that contains the entry.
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

    /// Checks an entry of `workflows` or `activities`. One invalid event in `requires` rejects the whole entry, because
    /// removing a part of the condition would grant more.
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

/// The declared fields of the entries of the list named `key`, which is searched for at any depth of `fields`.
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
