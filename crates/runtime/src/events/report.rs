//! An Event before it is sent, and the name that all replicas give it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::time::Duration;

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::jiff::Timestamp;

/// Bytes of the object's name in the name of an Event, which may have 253.
const MAX_OBJECT_NAME: usize = 200;
/// Namespace of Events about cluster-scoped objects.
const CLUSTER_SCOPED: &str = "default";
/// An Event with the same object, reason and note is sent once in this time. The limits count over it as well.
pub(super) const WINDOW: Duration = Duration::from_mins(10);

/// The type of an Event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// For information only: nobody has to act.
    Normal,
    /// Somebody has to act.
    Warning,
}

/// An Event to send. The object must exist, because the limits are remembered for each namespace.
#[derive(Debug, Clone, PartialEq)]
pub struct Report {
    /// The object that the Event is about.
    pub about: ObjectReference,
    /// Becomes the Event's type.
    pub severity: Severity,
    /// `UpperCamelCase`, at most 128 bytes.
    pub reason: &'static str,
    /// The message, cut after 1024 bytes.
    pub note: String,
}

impl Report {
    pub(super) fn namespace(&self) -> &str {
        self.about.namespace.as_deref().filter(|namespace| !namespace.is_empty()).unwrap_or(CLUSTER_SCOPED)
    }

    /// The same for all replicas of a release within one [`WINDOW`] of the clock.
    pub(super) fn name(&self, object: &str, now: Timestamp) -> String {
        let window = now.as_second().unsigned_abs() / WINDOW.as_secs();
        let content = (&self.about.kind, object, &self.about.uid, self.reason, &self.note, window);
        let hash = hash(content);
        format!("{}.{hash:016x}", cut(object, MAX_OBJECT_NAME).trim_end_matches(['.', '-']))
    }
}

/// The same for equal values in all replicas of a release.
pub fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Cuts between characters, after at most `limit` bytes.
pub(super) fn cut(text: &str, limit: usize) -> &str {
    &text[..text.floor_char_boundary(limit)]
}
