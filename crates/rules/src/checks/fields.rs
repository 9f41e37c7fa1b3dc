//! Compares a Dapr resource with the schema of its CRD, and reports unknown fields, missing fields and wrong types.

use serde_json::Value;

use super::configuration::SYSTEM;
use crate::budget::Budget;
use crate::json::{entries, items, text, type_name};
use crate::kind::{DAPR_GROUP, Kind, group};
use crate::nearest::nearest;
use crate::report::{Draft, Report};
use crate::rule::{
    MISSING_FIELD, MTLS_OF_AN_APP, REFUSED_UNLESS_SELF_HOSTED, UNKNOWN_ANNOTATION, UNKNOWN_API, UNKNOWN_FIELD,
    WRONG_TYPE,
};
use crate::schema::{self, Field};
use crate::severity::Severity;
use crate::sidecar::finding::quoted;
use crate::usage::Usage;

/// The annotation in which `kubectl apply` stores the manifest. It still has the unknown fields that the API server has
/// pruned from the object, so they can be reported for objects of a cluster too.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Steps that are charged to the budget for searching a whole schema for the right place of a misplaced field.
const SEARCH_STEPS: usize = 10_000;
/// The fields of Kubernetes' `ObjectMeta`.
const METADATA: [&str; 15] = [
    "annotations",
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "finalizers",
    "generateName",
    "generation",
    "labels",
    "managedFields",
    "name",
    "namespace",
    "ownerReferences",
    "resourceVersion",
    "selfLink",
    "uid",
];

/// The root of the object that `compare` walks, and the other inputs that are the same at every depth.
struct Whole<'a> {
    json: &'a Value,
    schema: &'a Field,
    usage: Usage,
    budget: &'a Budget,
}

impl Whole<'_> {
    /// Whether the object has a top-level field `name` that the schema lacks there. Such a field is reported as
    /// unknown, so it is not also reported as missing from its proper place.
    fn has_misplaced(&self, name: &str) -> bool {
        !self.json[name].is_null() && self.schema.child(name).is_none()
    }
}

/// Checks the fields of a Dapr resource. Objects of other API groups are skipped.
pub fn alone(report: &mut Report<'_>) {
    let (object, json) = (report.object, report.object.json());
    if !object.kind().is_dapr() && group(text(&json["apiVersion"])) != DAPR_GROUP {
        return;
    }
    let Some(schema) = schema::of(json) else { return report.add(unknown_api(json, object.kind())) };
    metadata(report);
    let budget = report.budget.clone();
    let whole = Whole { json, schema, usage: object.usage(), budget: &budget };
    let accepted = if object.usage() == Usage::Accepted { json } else { &Value::Null };
    compare(json, accepted, schema, &whole, &mut |draft| report.add(draft));

    let applied =
        crate::parse_checkable(object.annotation(LAST_APPLIED).as_str().filter(|_| object.origin().is_none()));
    if let Some(schema) = schema::of(&applied) {
        let whole = Whole { json: &applied, schema, usage: Usage::Applied, budget: &budget };
        compare(&applied, accepted, schema, &whole, &mut |draft| {
            if draft.is_of(&UNKNOWN_FIELD) {
                report.add_within(&applied, draft.effect("the field of the last `kubectl apply` was dropped"));
            }
        });
    }
}

fn unknown_api(json: &Value, kind: Kind) -> Draft<'_> {
    let (name, version) = (text(&json["kind"]), text(&json["apiVersion"]));
    if kind.is_dapr() {
        let problem = format!("there is no {name} with the apiVersion {}", quoted(version));
        return UNKNOWN_API.at(&json["apiVersion"], problem).nearest(Some(kind.api_version()));
    }
    let kinds = Kind::all().filter(|kind| kind.is_dapr()).map(Kind::name);
    UNKNOWN_API.at(&json["kind"], format!("Dapr has no kind {}", quoted(name))).nearest(nearest(name, kinds))
}

fn metadata(report: &mut Report<'_>) {
    let metadata = &report.object.json()["metadata"];
    // A self-hosted Configuration needs no name, because daprd is given the path of its file.
    let needs_name = report.object.usage() != Usage::SelfHosted || report.object.kind() != Kind::Configuration;
    if needs_name && text(&metadata["name"]).is_empty() && metadata["generateName"].is_null() {
        report.add(MISSING_FIELD.at(metadata, "the object has no name").fix("add metadata.name"));
    }
    if let Some(at) = metadata["annotations"]
        .get("dapr.io/scopes")
        .filter(|_| report.object.kind().has_scopes() && report.object.scopes().is_empty())
    {
        let draft = UNKNOWN_ANNOTATION.at(at, "Dapr has no annotation dapr.io/scopes").severity(Severity::Info);
        report.add(draft.effect("every app of the namespace gets the object").fix("list the apps in the field scopes"));
    }
    for (name, value) in entries(metadata).filter(|(name, _)| !METADATA.contains(name)) {
        report.add(
            UNKNOWN_FIELD
                .at(value, format!("there is no field {}", quoted(name)))
                .nearest(report.budget.nearest(name, METADATA)),
        );
    }
}

/// Compares `value` recursively with its schema `field`, and passes each mistake to `found`. As in the API server, null
/// counts as a missing field.
///
/// `accepted` is the same part of the object as an API server has stored it, or null. A field that exists there is not
/// reported as unknown, because the cluster's CRD may be newer than the built-in schema.
fn compare<'v>(
    value: &'v Value,
    accepted: &Value,
    field: &Field,
    whole: &Whole<'_>,
    found: &mut impl FnMut(Draft<'v>),
) {
    let (root, budget) = (whole.schema, whole.budget);
    if let Some(draft) = wrong_value(value, field) {
        return found(draft);
    }
    // If the schema lists no children, the value is a scalar or may have any fields.
    if field.children.is_empty() {
        return;
    }
    if let Some(item) = field.child("*") {
        for (place, value) in items(value).iter().enumerate().filter(|(_, item)| !item.is_null()) {
            compare(value, &accepted[place], item, whole, found);
        }
    }
    let mut meant = Vec::new();
    for (name, child) in entries(value) {
        match field.child(name) {
            Some(_) if child.is_null() => {}
            Some(field) => compare(child, &accepted[name], field, whole, found),
            None if accepted.get(name).is_some() => {}
            None if name == "status" && std::ptr::eq(field, root) => {}
            None => {
                let near = budget.nearest(name, field.children.iter().map(|child| child.name));
                meant.extend(near);
                let draft = UNKNOWN_FIELD.at(child, format!("there is no field {}", quoted(name)));
                found(
                    match (near.is_none() && budget.spend(SEARCH_STEPS))
                        .then(|| new_place(root, field, name, child))
                        .flatten()
                    {
                        Some(fix) => draft.fix(fix),
                        None => draft.nearest(near),
                    },
                );
            }
        }
    }
    let required = field.children.iter().filter(|child| whole.usage.requires(child) && !meant.contains(&child.name));
    for missing in required.filter(|child| value[child.name].is_null() && !whole.has_misplaced(child.name)) {
        let example = match (missing.name, missing.value_type) {
            ("version", _) => ": v1",
            (_, "array") => ": []",
            _ => "",
        };
        let draft = MISSING_FIELD.at(value, format!("the field {} is missing", quoted(missing.name)));
        // Only the control plane's Configuration sets mTLS. In any other one, advise removing `mtls` instead of
        // completing it.
        let is_needless = field.name == "mtls" && whole.json["metadata"]["name"] != SYSTEM;
        let draft =
            draft.fix(if is_needless { MTLS_OF_AN_APP.fix.into() } else { format!("add {}{example}", missing.name) });
        found(if whole.usage == Usage::Uncertain && !Usage::SelfHosted.requires(missing) {
            draft.severity(Severity::Info).effect(REFUSED_UNLESS_SELF_HOSTED)
        } else {
            draft
        });
        if is_needless {
            return;
        }
    }
}

/// Reports a value that has the wrong JSON type, or is not in the field's enum. For a wrong type, the message omits the
/// value, which may be a credential.
fn wrong_value<'v>(value: &'v Value, field: &Field) -> Option<Draft<'v>> {
    let (fits, wanted, fix) = match field.value_type {
        "object" => (value.is_object(), "a map", "write its entries as key: value, without dashes"),
        "array" => (value.is_array(), "a list", "write each item on a line that starts with a dash"),
        "string" => (value.is_string(), "a string", "write one value, in quotes"),
        "boolean" => (value.is_boolean(), "a boolean", "write true or false, without quotes"),
        "integer" => (value.as_f64().is_some_and(|n| n.fract() == 0.0), "an integer", "write digits, without quotes"),
        _ => return None,
    };
    if !fits {
        return Some(WRONG_TYPE.at(value, format!("it is {}, but must be {wanted}", type_name(value))).fix(fix));
    }
    let allowed = field.allowed.split('|');
    (!field.allowed.is_empty() && allowed.clone().all(|word| value != word)).then(|| {
        let problem = format!("{} is not one of {}", quoted(text(value)), field.allowed.replace('|', ", "));
        WRONG_TYPE.at(value, problem).nearest(nearest(text(value), allowed))
    })
}

/// Suggests where to move `name`, an unknown entry of `field`. It first tries one level of nesting less or more, which
/// is the likelier mistake, and then searches the whole schema.
fn new_place(root: &Field, field: &Field, name: &str, value: &Value) -> Option<String> {
    let has = |field: &Field, name: &str| field.children.iter().any(|child| child.name == name);
    if entries(value).next().is_some() && entries(value).all(|(inner, _)| has(field, inner)) {
        return Some("move its fields up one level".into());
    }
    let below: Vec<_> = field.children.iter().filter(|child| has(child, name)).map(|child| child.name).collect();
    if below.len() > 1 {
        return Some(format!("move it into {}", below.join(" or ")));
    }
    home(root, name).map(|home| format!("if it is meant as {home}, move it there"))
}

/// Describes where the schema has a field `name`: at the top level, or else at exactly one path. `None` if there is no
/// such field, or if there are several.
fn home(root: &Field, name: &str) -> Option<String> {
    fn collect(field: &Field, path: &str, name: &str, homes: &mut Vec<String>) {
        for child in field.children.iter().filter(|child| child.name == name || !child.children.is_empty()) {
            let path = format!("{path}.{}", child.name);
            homes.extend((child.name == name).then(|| path[1..].to_owned()));
            collect(child, &path, name, homes);
        }
    }
    if root.child(name).is_some() {
        return Some(format!("the {name} at the top of the object"));
    }
    let mut homes = Vec::new();
    collect(root, "", name, &mut homes);
    homes.pop().filter(|_| homes.is_empty())
}
