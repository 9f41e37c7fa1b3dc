//! Builds the admission warnings for a user who applies a Dapr resource that names a missing app, pub/sub or Secret.
//!
//! Manifests are applied in any order, so the missing object may be the next to be applied. The warnings say so.

use std::sync::Arc;

use identity::Namespace;
use rules::rule::{MISSING_PUBSUB, MISSING_SECRET, UNKNOWN_SCOPE};
use rules::{Finding, Inventory, Kind, Rule};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::apps::Apps;

/// Max warnings of one rule for a resource, and max Secrets that are looked up for it.
const MAX_WARNINGS: usize = 8;

/// An AdmissionReview whose objects are not parsed yet.
#[derive(Default, Deserialize)]
struct Review<'a> {
    #[serde(borrow)]
    request: Request<'a>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Request<'a> {
    uid: String,
    namespace: String,
    #[serde(borrow)]
    object: Option<&'a RawValue>,
    #[serde(borrow)]
    old_object: Option<&'a RawValue>,
}

/// The Dapr resource that an admission request creates or changes.
#[derive(Debug)]
pub struct Applied {
    pub namespace: Namespace,
    object: Arc<rules::Object>,
}

/// Extracts the Dapr resource from an AdmissionReview. Returns `None` if there is nothing to check: the body has no
/// readable Dapr resource, the resource is too large, or its `spec`, `scopes` and `auth` are unchanged.
pub fn read(body: &[u8]) -> Option<Applied> {
    let Review { request } = serde_json::from_slice(body).ok()?;
    let [new, old] =
        [request.object, request.old_object].map(|object| rules::parse_checkable(object.map(RawValue::get)));
    let is_changed = ["spec", "scopes", "auth"].iter().any(|field| new[field] != old[field]);
    let object =
        rules::Object::accepted(new, &request.namespace).filter(|object| is_changed && object.kind().is_dapr())?;
    Some(Applied { namespace: Namespace::parse(object.namespace()).ok()?, object: object.into() })
}

/// The UID of the request in an AdmissionReview. Empty if the body is not an AdmissionReview.
pub fn uid(body: &[u8]) -> String {
    serde_json::from_slice(body).map(|review: Review<'_>| review.request.uid).unwrap_or_default()
}

/// Builds the AdmissionReview that answers the request `uid`. It always allows the resource, and carries the
/// `warnings`.
pub fn answer(uid: &str, warnings: &[String]) -> String {
    let response = json!({ "uid": uid, "allowed": true, "warnings": warnings });
    json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response }).to_string()
}

impl Applied {
    /// The name of the pub/sub of a Subscription.
    pub fn pubsub(&self) -> Option<&str> {
        self.object.json()["spec"]["pubsubname"].as_str()
    }

    /// The names of the first few Secrets that the resource refers to, for the caller to look up.
    pub fn secrets(&self) -> Vec<String> {
        self.inventory().wanted_secrets().into_iter().map(|(_, name)| name).take(MAX_WARNINGS).collect()
    }

    /// Warnings about the references to the Secrets named in `missing`.
    pub fn about_secrets(&self, missing: &[String]) -> Vec<String> {
        let mut inventory = self.inventory();
        for name in missing {
            inventory.mark_absent(Kind::Secret, self.namespace.as_str(), name);
        }
        self.warnings(&inventory, &MISSING_SECRET)
    }

    /// Warnings about app ids in the resource's scopes that are not among `apps`.
    pub fn about_scopes(&self, apps: &Apps) -> Vec<String> {
        let json = self.object.json();
        let scopes = [&json["scopes"], &json["spec"]["scopes"]].into_iter().filter_map(Value::as_array).flatten();
        if scopes.filter_map(Value::as_str).all(|app| apps.has(app)) {
            return Vec::new();
        }
        let mut inventory = self.inventory();
        apps.add_to(&mut inventory, self.namespace.as_str());
        self.warnings(&inventory, &UNKNOWN_SCOPE)
    }

    /// Warnings for a Subscription whose pub/sub does not exist. `components` are the names of existing Components,
    /// from which a similar name may be suggested.
    pub fn about_missing_pubsub(&self, components: &[String]) -> Vec<String> {
        let mut inventory = self.inventory();
        let component = |name| json!({ "apiVersion": Kind::Component.api_version(), "kind": "Component", "metadata": { "name": name } });
        let objects = components.iter().filter_map(|name| rules::Object::new(component(name), self.namespace.as_str()));
        objects.for_each(|object| inventory.add(object));
        inventory.mark_listed(Kind::Component, Some(self.namespace.as_str()));
        self.warnings(&inventory, &MISSING_PUBSUB)
    }

    fn inventory(&self) -> Inventory {
        let mut inventory = Inventory::default();
        inventory.add(self.object.clone());
        inventory
    }

    fn warnings(&self, inventory: &Inventory, rule: &Rule) -> Vec<String> {
        let mut findings = Vec::new();
        rules::analyze_each(inventory, |kind| kind == self.object.kind(), |_, found| findings = found);
        let own = findings.into_iter().filter(|finding| finding.rule == rule);
        let warning = |finding: Finding| {
            let (problem, fix) =
                (format!("{} yet", finding.problem), format!("unless you apply it next, {}", finding.fix));
            Finding { problem, fix, ..finding }.summary()
        };
        own.take(MAX_WARNINGS).map(warning).collect()
    }
}
