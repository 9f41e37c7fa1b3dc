//! The *manifest* of a Dapr resource: its JSON as the author wrote it, which the crate `rules` checks for mistakes, and
//! a summary of its current status.
//!
//! The JSON is kept as text, which takes a tenth of the memory of parsed JSON.

use std::collections::BTreeMap;

use rules::SUPPRESS_ANNOTATION;
use rules::sidecar::annotations::COMPONENT_CONTAINER;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use super::condition::{Digest, StoredStatus};
use super::object_problem::ObjectProblem;
use crate::core::api_kind::ApiKind;
use crate::core::encoding::raw_json::{RawMap, raw_map, raw_text};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    pub uid: Box<str>,
    pub generation: i64,
    /// The resource's JSON, without its status and without the metadata that no rule reads.
    pub json: Box<str>,
    pub status: Option<StoredStatus>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata<'a> {
    name: String,
    uid: String,
    generation: i64,
    #[serde(borrow)]
    annotations: BTreeMap<String, &'a RawValue>,
}

impl Manifest {
    /// Builds the manifest from a stored resource. This never fails: parts that cannot be parsed are left out.
    pub fn read(kind: ApiKind, json: &str) -> Self {
        let mut members: RawMap<'_> = serde_json::from_str(json).unwrap_or_default();
        let metadata = members.get("metadata").and_then(|raw| serde_json::from_str(raw.get()).ok());
        let Metadata { name, uid, generation, mut annotations } = metadata.unwrap_or_default();
        let status = members.remove("status").and_then(|status| StoredStatus::read(status.get()));
        annotations.retain(|key, _| [SUPPRESS_ANNOTATION, COMPONENT_CONTAINER].contains(&key.as_str()));
        let metadata = to_raw_value(&json!({ "name": name, "annotations": raw_map(&annotations) })).unwrap_or_default();
        let (api_version, kind) = (raw_text(kind.api_version()), raw_text(kind.name()));
        for (key, value) in [("apiVersion", &api_version), ("kind", &kind), ("metadata", &metadata)] {
            members.insert(key.to_owned(), value);
        }
        Self { uid: uid.into(), generation, json: raw_map(&members).get().into(), status }
    }

    pub fn status_digest(&self) -> Digest {
        self.status.as_ref().map(|status| status.digest).unwrap_or_default()
    }

    /// Whether the resource's annotation [`SUPPRESS_ANNOTATION`] turns off reports of this problem.
    pub fn suppresses(&self, problem: &ObjectProblem) -> bool {
        self.suppressed().is_some_and(|words| problem.is_suppressed_by(&words))
    }

    /// The value of [`SUPPRESS_ANNOTATION`].
    fn suppressed(&self) -> Option<String> {
        let members: RawMap<'_> = serde_json::from_str(&self.json).ok()?;
        let metadata: Metadata<'_> = serde_json::from_str(members.get("metadata")?.get()).ok()?;
        serde_json::from_str(metadata.annotations.get(SUPPRESS_ANNOTATION)?.get()).ok()
    }

    /// Whether the two manifests are equal apart from their status.
    pub fn has_same_content(&self, other: &Self) -> bool {
        (&self.uid, self.generation, &self.json) == (&other.uid, other.generation, &other.json)
    }
}
