//! Follows references to Secrets and secret stores. Only the names of keys are known here, never values.

use literals::names::is_subdomain;
use serde_json::Value;

use super::component::uses;
use crate::finding::Severity;
use crate::index::{Member, Namespace};
use crate::json::{entries, items, text};
use crate::kind::Kind;
use crate::object::Object;
use crate::report::{Absent, Report};
use crate::rule::{MISSING_SECRET, MISSING_SECRET_KEY, MISSING_SECRET_STORE, Rule, SECRET_STORE_CYCLE};
use crate::sidecar::annotations::{API_TOKEN_SECRET, APP_TOKEN_SECRET, ENV_FROM_SECRET};
use crate::sidecar::env_list;
use crate::sidecar::finding::quoted;
use crate::usage::Usage;

/// The store that the operator resolves from Kubernetes Secrets.
pub const BUILT_IN_STORE: &str = "kubernetes";
/// Longer cycles of stores are not found.
const MAX_CYCLE: usize = 8;
/// A message names this many keys of a Secret, and a similar one is sought among them.
const MAX_KEYS: usize = 20;

/// A key of a Kubernetes Secret.
pub struct Reference<'a> {
    at: &'a Value,
    pub name: &'a str,
    key: &'a str,
}

pub fn kubernetes_references(object: &Object) -> Vec<Reference<'_>> {
    if !object.kind().is_dapr() {
        return Member::of(object, None).map(of_sidecar).unwrap_or_default();
    }
    let is_elsewhere =
        other_store(object).is_some() || has_misplaced_store(object) || object.usage() == Usage::SelfHosted;
    let references = if is_elsewhere { Vec::new() } else { fields(object.spec(), "secretKeyRef") };
    let named = references.into_iter().filter(|at| !text(&at["name"]).is_empty());
    named.map(of_resource).collect()
}

/// Without a key, the key has the name of the Secret.
fn of_resource(at: &Value) -> Reference<'_> {
    let (name, key) = (text(&at["name"]), text(&at["key"]));
    Reference { at, name, key: if key.is_empty() { name } else { key } }
}

fn of_sidecar(member: Member<'_>) -> Vec<Reference<'_>> {
    let tokens = [&API_TOKEN_SECRET, &APP_TOKEN_SECRET].map(|annotation| member.annotation(annotation));
    let tokens = tokens.map(|at| Reference { at, name: text(at), key: "token" });
    let at = member.annotation(&ENV_FROM_SECRET);
    let sources = env_list::entries(text(at)).into_iter().filter_map(|entry| env_list::secret_source(entry.value));
    let variables = sources.map(|source| Reference { at, name: source.secret, key: source.key });
    // The checks of annotations report invalid names.
    tokens.into_iter().chain(variables).filter(|reference| is_subdomain(reference.name)).collect()
}

/// All fields with this name, outside of users' values.
fn fields<'a>(value: &'a Value, name: &str) -> Vec<&'a Value> {
    let (mut found, mut open) = (Vec::new(), vec![value]);
    while let Some(value) = open.pop() {
        open.extend(items(value).iter().rev());
        for (key, child) in entries(value).filter(|(key, _)| *key != "value") {
            if key == name { &mut found } else { &mut open }.push(child);
        }
    }
    found
}

/// The name of the store that resolves the object's references, unless it is the built-in one.
fn other_store(object: &Object) -> Option<&Value> {
    let store = match object.kind() {
        Kind::McpServer => fields(object.spec(), "secretStore").pop()?,
        _ => &object.json()["auth"]["secretStore"],
    };
    Some(store).filter(|store| !matches!(text(store), "" | BUILT_IN_STORE))
}

/// Whether a store is named in a field that does not exist. That is the one mistake, and no Secret is meant.
fn has_misplaced_store(object: &Object) -> bool {
    let (json, spec) = (object.json(), object.spec());
    let misspelt = entries(&json["auth"]).filter(|(name, _)| *name != "secretStore").map(|(_, store)| store);
    let mut stores = misspelt.chain([&spec["auth"]["secretStore"], &spec["secretStore"], &json["secretStore"]]);
    object.kind() == Kind::Component && stores.any(|store| !matches!(text(store), "" | BUILT_IN_STORE))
}

/// The store that the object waits for.
pub fn needed_store(object: &Object) -> Option<&Value> {
    other_store(object).filter(|_| !fields(object.spec(), "secretKeyRef").is_empty())
}

pub fn together<'a>(report: &mut Report<'a>, namespace: &Namespace<'a>) {
    let object = report.object;
    follow(report, namespace, &MISSING_SECRET, &MISSING_SECRET_KEY);
    if object.usage() == Usage::SelfHosted
        && other_store(object).is_none()
        && !has_misplaced_store(object)
        && let Some(at) = fields(object.spec(), "secretKeyRef").first()
    {
        let draft = MISSING_SECRET_STORE.at(at, "outside of Kubernetes there is no default secret store");
        let draft = draft.severity(Severity::Info).effect("with `dapr run` the key has no value");
        report.add(draft.fix("name a secret store in auth.secretStore"));
    }
    let Some(store) = needed_store(object) else { return };
    if uses(report, namespace, MISSING_SECRET_STORE.reference(store), "secretstores.")
        && object.kind() == Kind::Component
    {
        let next = |name: &&str| namespace.components.get(name)?.needed_store;
        let chain: Vec<&str> = std::iter::successors(Some(text(store)), next).take(MAX_CYCLE).collect();
        if let Some(end) = chain.iter().position(|name| *name == object.name()) {
            let problem = format!("{} needs {}", object.name(), chain[..=end].join(", which needs "));
            report.add(SECRET_STORE_CYCLE.at(store, problem));
        }
    }
}

/// Reports each Secret that is missing once, and each missing key.
pub fn follow(report: &mut Report<'_>, namespace: &Namespace<'_>, no_secret: &'static Rule, no_key: &'static Rule) {
    let mut missing = std::collections::BTreeSet::new();
    // The operator does not send a Configuration that lacks a value.
    let is_configuration = report.object.kind() == Kind::Configuration;
    let effect = |rule: &Rule| if is_configuration { "sidecars that name it do not start" } else { rule.effect };
    for Reference { at, name, key } in report.budget.clone().afford(kubernetes_references(report.object)) {
        let Some(secret) = namespace.get(Kind::Secret, name) else {
            if missing.insert(name) {
                let absent = namespace.absent(Kind::Secret, name);
                let absent = Absent { is_certain: absent.is_certain || !is_subdomain(name), ..absent };
                let fix =
                    format!("create the Secret {} with the key {} in the same namespace", quoted(name), quoted(key));
                report.add_absent(no_secret.reference(at).effect(effect(no_secret)).fix(fix), absent);
            }
            continue;
        };
        let data = &secret.json()["data"];
        if data.get(key).is_none() {
            let keys: Vec<&str> = entries(data).map(|(key, _)| key).take(MAX_KEYS).collect();
            let others = if keys.is_empty() { String::new() } else { format!(", or use one of {}", keys.join(", ")) };
            let draft = no_key.at(at, format!("{} has no key {}", secret.title(), quoted(key)));
            let draft = draft.effect(effect(no_key));
            report
                .add(draft.fix(format!("add the key to the Secret{others}")).nearest(report.budget.nearest(key, keys)));
        }
    }
}
