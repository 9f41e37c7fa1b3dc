//! Checks that the Secrets, their keys and the secret stores that an object refers to exist. The checks see only the
//! names of a Secret's keys and whether a value ends in a newline, never the values.

use literals::names::is_subdomain;

use super::component::uses;
use crate::index::Namespace;
use crate::json::{entries, text};
use crate::kind::Kind;
use crate::report::{Absent, Report};
use crate::rule::{MISSING_SECRET, MISSING_SECRET_KEY, MISSING_SECRET_STORE, Rule, SECRET_NEWLINE, SECRET_STORE_CYCLE};
use crate::secret_references::{
    Reference, fields, has_misplaced_store, kubernetes_references, needed_store, other_store,
};
use crate::severity::Severity;
use crate::sidecar::finding::quoted;
use crate::usage::Usage;

/// Max length of a cycle of secret stores that need each other. Longer cycles are not detected.
const MAX_CYCLE: usize = 8;
/// Max number of a Secret's keys that a finding lists, and that are searched for a similar name.
const MAX_KEYS: usize = 20;

/// Checks the references of a Dapr resource to Kubernetes Secrets and to its secret store, and looks for cycles of
/// stores.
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

/// Checks the object's references to Kubernetes Secrets. Reports each missing Secret once under the rule `no_secret`,
/// and each missing key under the rule `no_key`.
pub fn follow(report: &mut Report<'_>, namespace: &Namespace<'_>, no_secret: &'static Rule, no_key: &'static Rule) {
    let mut missing = std::collections::BTreeSet::new();
    // The effect is worse for a Configuration: the operator does not serve one whose secret values are missing.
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
        if data[key] == true && report.object.kind().is_dapr() {
            let problem = format!("the key {} of {} ends in a newline", quoted(key), secret.title());
            report.add(SECRET_NEWLINE.at(at, problem));
        } else if data.get(key).is_none() {
            let keys: Vec<&str> = entries(data).map(|(key, _)| key).take(MAX_KEYS).collect();
            let others = if keys.is_empty() { String::new() } else { format!(", or use one of {}", keys.join(", ")) };
            let draft = no_key.at(at, format!("{} has no key {}", secret.title(), quoted(key)));
            let draft = draft.effect(effect(no_key));
            // Only a `secretKeyRef` has a field `key` to correct. The annotations for tokens always use the key
            // `token`.
            let near = report
                .budget
                .nearest(key, keys)
                .filter(|_| at.is_object())
                .map(|near| format!("write key: {}", quoted(near)));
            report.add(draft.fix(near.unwrap_or_else(|| format!("add the key to the Secret{others}"))));
        }
    }
}
