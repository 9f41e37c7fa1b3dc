//! Warns the user who applies a resource about the objects that it names and that do not exist.
//!
//! Files are applied in any order, so the missing object may be the next one. The warnings say so.

use identity::Namespace;
use rules::rule::{MISSING_PUBSUB, MISSING_SECRET, UNKNOWN_SCOPE};
use rules::{Finding, Inventory, Kind, Rule};
use serde::Deserialize;
use serde_json::{Value, json};

use super::apps::Apps;

/// Warnings for one resource, and Secrets that are looked up for it.
const MOST: usize = 8;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Review {
    request: Request,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Request {
    uid: String,
    namespace: String,
    object: Value,
    old_object: Value,
}

/// A resource that is created or changed.
#[derive(Debug)]
pub struct Applied {
    pub namespace: Namespace,
    object: rules::Object,
}

/// Returns the UID of an AdmissionReview, and its resource unless at most the metadata changes.
pub fn read(body: &[u8]) -> (String, Option<Applied>) {
    let Review { request: Request { uid, namespace, object, old_object } } =
        serde_json::from_slice(body).unwrap_or_default();
    let is_changed = ["spec", "scopes", "auth"].iter().any(|field| object[field] != old_object[field]);
    let object = rules::Object::new(object, &namespace).filter(|object| is_changed && object.kind().is_dapr());
    (uid, object.and_then(|object| Some(Applied { namespace: Namespace::parse(object.namespace()).ok()?, object })))
}

/// The UID of an AdmissionReview, without the memory that its objects need.
pub fn uid(body: &[u8]) -> String {
    #[derive(Deserialize)]
    struct Head {
        request: Uid,
    }
    #[derive(Deserialize)]
    struct Uid {
        uid: String,
    }
    serde_json::from_slice(body).map(|head: Head| head.request.uid).unwrap_or_default()
}

/// The AdmissionReview that accepts the resource.
pub fn answer(uid: &str, warnings: &[String]) -> String {
    let response = json!({ "uid": uid, "allowed": true, "warnings": warnings });
    json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response }).to_string()
}

impl Applied {
    /// The name of the pub/sub of a Subscription.
    pub fn pubsub(&self) -> Option<&str> {
        self.object.json()["spec"]["pubsubname"].as_str()
    }

    /// The names of the Secrets to look up.
    pub fn secrets(&self) -> Vec<String> {
        self.inventory().wanted_secrets().into_iter().map(|(_, name)| name).take(MOST).collect()
    }

    pub fn about_secrets(&self, missing: &[String]) -> Vec<String> {
        let mut inventory = self.inventory();
        for name in missing {
            inventory.mark_absent(Kind::Secret, self.namespace.as_str(), name);
        }
        self.warnings(&inventory, &MISSING_SECRET)
    }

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

    /// For a Subscription whose pub/sub does not exist. `components`: the names among which a similar one is sought.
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
        let findings = rules::analyze(inventory).into_iter();
        let own = findings.filter(|finding| finding.rule == rule && finding.object.kind == self.object.kind());
        let warning = |finding: Finding| {
            let (problem, fix) =
                (format!("{} yet", finding.problem), format!("unless you apply it next, {}", finding.fix));
            Finding { problem, fix, ..finding }.summary()
        };
        own.take(MOST).map(warning).collect()
    }
}
