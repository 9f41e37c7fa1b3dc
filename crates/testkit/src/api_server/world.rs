//! The objects of the server and their history, and how requests read them.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Value, json};

use super::request::{Asked, Faults};
use super::response::{Answer, status, whole};

/// Plural, namespace and name of an object.
pub type Key = (String, String, String);

pub(super) fn key(plural: &str, namespace: &str, name: &str) -> Key {
    (plural.to_owned(), namespace.to_owned(), name.to_owned())
}

#[derive(Default)]
pub(super) struct World {
    pub(super) revision: u64,
    /// Older versions are forgotten.
    pub(super) oldest: u64,
    /// Plural to `/api/v1` or `/apis/<group>/<version>`.
    pub(super) resources: BTreeMap<String, String>,
    pub(super) objects: BTreeMap<Key, Value>,
    pub(super) changes: Vec<Change>,
    /// Remaining objects of paged lists, by continue token.
    pub(super) pages: HashMap<String, (u64, Vec<Value>)>,
    pub(super) asked: Vec<Asked>,
    /// The writes that succeeded.
    pub(super) accepted: Vec<Asked>,
    pub(super) faults: Option<Faults>,
    pub(super) is_stopped: bool,
    /// Number of the last watch. Watches up to number `ended` have ended, and those up to `dead` hang.
    pub(super) last_watch: u64,
    pub(super) ended: u64,
    pub(super) dead: u64,
}

pub(super) struct Change {
    pub(super) revision: u64,
    pub(super) plural: String,
    pub(super) namespace: String,
    pub(super) kind: &'static str,
    pub(super) object: Value,
}

/// The resource or object that a path means.
pub(super) struct Place {
    pub(super) plural: String,
    pub(super) namespace: Option<String>,
    pub(super) name: Option<String>,
}

impl Place {
    pub(super) fn key(&self, name: &str) -> Key {
        key(&self.plural, self.namespace.as_deref().unwrap_or_default(), name)
    }
}

#[derive(Clone, Copy)]
pub(super) enum Form {
    Whole,
    Metadata,
}

impl Form {
    pub(super) fn of(self, object: &Value) -> Value {
        match self {
            Self::Whole => object.clone(),
            Self::Metadata => json!({"kind": "PartialObjectMetadata", "metadata": object["metadata"]}),
        }
    }
}

impl World {
    pub(super) fn place(&self, path: &str) -> Option<Place> {
        self.resources.iter().find_map(|(plural, root)| {
            let rest: Vec<&str> = path.strip_prefix(root.as_str())?.trim_start_matches('/').split('/').collect();
            let (namespace, name) = match rest.as_slice() {
                ["namespaces", namespace, found, name @ ..] if *found == *plural => (Some(*namespace), name.first()),
                [found] if *found == *plural => (None, None),
                [found, name] if *found == *plural => (None, Some(name)),
                _ => return None,
            };
            let own = |text: &str| text.to_owned();
            Some(Place { plural: plural.clone(), namespace: namespace.map(own), name: name.copied().map(own) })
        })
    }

    pub(super) fn discovery(&self, path: &str) -> Answer {
        if path == "/apis" {
            let groups = self.resources.values().filter_map(|root| root.strip_prefix("/apis/"));
            let group = |version: &str| json!({"versions": [{"groupVersion": version}]});
            return whole(200, json!({"groups": groups.map(group).collect::<Vec<_>>()}).to_string());
        }
        let resources: Vec<&String> =
            self.resources.iter().filter(|(_, root)| *root == path).map(|(plural, _)| plural).collect();
        if resources.is_empty() && path != "/api/v1" {
            return whole(404, "404 page not found".to_owned());
        }
        let resource = |plural: &&String| json!({"name": plural});
        whole(200, json!({"resources": resources.iter().map(resource).collect::<Vec<_>>()}).to_string())
    }

    pub(super) fn list(&mut self, place: &Place, query: &HashMap<String, String>, form: Form) -> Answer {
        let (revision, mut items) = if let Some(token) = query.get("continue") {
            match self.pages.remove(token) {
                Some((revision, items)) if revision >= self.oldest => (revision, items),
                _ => return status(410, "the provided continue parameter is too old", &json!({})),
            }
        } else {
            let of = |((plural, namespace, _), object): (&Key, &Value)| {
                let is_in = place.namespace.as_ref().is_none_or(|wanted| wanted == namespace);
                (*plural == place.plural && is_in).then(|| form.of(object))
            };
            (self.revision, self.objects.iter().filter_map(of).collect())
        };
        let limit = query.get("limit").and_then(|text| text.parse().ok()).unwrap_or(usize::MAX);
        let rest = items.split_off(items.len().min(limit));
        let mut metadata = json!({"resourceVersion": revision.to_string()});
        if !rest.is_empty() {
            let token = format!("page{}", self.asked.len());
            metadata["continue"] = json!(token);
            self.pages.insert(token, (revision, rest));
        }
        whole(200, json!({"kind": "List", "metadata": metadata, "items": items}).to_string())
    }
}
