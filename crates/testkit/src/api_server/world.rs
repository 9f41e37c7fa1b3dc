//! The state of the fake API server, which includes its objects and their history, and the handlers for discovery and
//! lists.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Value, json};

use super::request::{Asked, Faults};
use super::response::{Answer, status, whole};

/// Identifies an object: the plural of its resource type, its namespace, and its name.
pub type Key = (String, String, String);

pub(super) fn key(plural: &str, namespace: &str, name: &str) -> Key {
    (plural.to_owned(), namespace.to_owned(), name.to_owned())
}

#[derive(Default)]
pub(super) struct World {
    pub(super) revision: u64,
    /// The oldest resource version from which a watch or a paged list can continue. Compaction raises it.
    pub(super) oldest: u64,
    /// The served resource types: for each plural, its URL prefix `/api/v1` or `/apis/<group>/<version>`.
    pub(super) resources: BTreeMap<String, String>,
    pub(super) objects: BTreeMap<Key, Value>,
    pub(super) changes: Vec<Change>,
    /// For each continue token, the resource version of the paged list and the objects that it has yet to return.
    pub(super) pages: HashMap<String, (u64, Vec<Value>)>,
    pub(super) asked: Vec<Asked>,
    /// The write requests that succeeded.
    pub(super) accepted: Vec<Asked>,
    pub(super) faults: Option<Faults>,
    pub(super) is_stopped: bool,
    /// The sequence number of the most recently opened watch. Watches are numbered from 1.
    pub(super) last_watch: u64,
    /// Watches with a number up to this one have been ended.
    pub(super) ended: u64,
    /// Watches with a number up to this one hang, as on a dead connection.
    pub(super) dead: u64,
}

pub(super) struct Change {
    pub(super) revision: u64,
    pub(super) plural: String,
    pub(super) namespace: String,
    pub(super) kind: &'static str,
    pub(super) object: Value,
}

/// What a URL path refers to: a collection, or one object if it has a `name`.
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

/// Whether a client has asked for whole objects, or only for their metadata.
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
