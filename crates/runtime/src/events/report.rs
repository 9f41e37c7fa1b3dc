//! An Event before it is sent, and the name that all replicas give it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::time::Duration;

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::jiff::Timestamp;

/// Maximum length in bytes of the object's name within an Event's name, which may have 253 in total.
const MAX_OBJECT_NAME: usize = 200;
/// Namespace of Events about cluster-scoped objects.
const CLUSTER_SCOPED: &str = "default";
/// The window for deduplication and rate limits. An Event with the same object, reason and note is sent only once in
/// it.
pub(super) const WINDOW: Duration = Duration::from_mins(10);

/// The type of an Event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// For information only: nobody has to act.
    Normal,
    /// Somebody has to act.
    Warning,
}

/// An Event to send. It must be about an object that exists, because the rate limiter keeps state for every namespace
/// that it sees.
#[derive(Debug, Clone, PartialEq)]
pub struct Report {
    /// The object that the Event is about.
    pub about: ObjectReference,
    /// Becomes the Event's type.
    pub severity: Severity,
    /// The Event's reason, in `UpperCamelCase` and at most 128 bytes long.
    pub reason: &'static str,
    /// The message, cut after 1024 bytes.
    pub note: String,
}

impl Report {
    pub(super) fn namespace(&self) -> &str {
        self.about.namespace.as_deref().filter(|namespace| !namespace.is_empty()).unwrap_or(CLUSTER_SCOPED)
    }

    /// Returns the Event's name: the object's name and a hash of the content and the current [`WINDOW`] of the wall
    /// clock. So replicas of one release give the same Event the same name, and the API server stores it once.
    pub(super) fn name(&self, object: &str, now: Timestamp) -> String {
        let window = now.as_second().unsigned_abs() / WINDOW.as_secs();
        let content = (&self.about.kind, object, &self.about.uid, self.reason, &self.note, window);
        let hash = hash(content);
        format!("{}.{hash:016x}", cut(object, MAX_OBJECT_NAME).trim_end_matches(['.', '-']))
    }
}

/// Hashes `value` with fixed keys, so that all replicas of one release get the same result.
pub fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Truncates `text` to at most `limit` bytes, at a character boundary.
pub(super) fn cut(text: &str, limit: usize) -> &str {
    &text[..text.floor_char_boundary(limit)]
}
