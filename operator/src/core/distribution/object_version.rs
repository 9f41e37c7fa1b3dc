//! The units in which Dapr resources are sent to sidecars: one version of an object as ready-made JSON, and an event
//! that announces its creation, update or deletion on a stream.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::sidecar_version::SidecarVersion;
use crate::core::Uptime;
use crate::core::encoding::object::{Object, Scopes};

/// One version of an object with the values of its Secrets filled in, as far as they were available. A version for a
/// deletion may have none of them.
#[derive(Clone, PartialEq, Eq)]
pub struct ObjectVersion {
    pub object: Arc<Object>,
    /// The apps that may have this version: the scopes of `object`, or a subset of them. Apps that leave the scopes
    /// lose the object at once, even while the newer version still waits for its Secrets.
    pub scopes: Scopes,
    /// The object's JSON as it appears in the reply to a list call, including `kind` and `apiVersion`.
    pub json: Bytes,
}

impl ObjectVersion {
    pub fn new(object: &Arc<Object>, json: Bytes) -> Arc<Self> {
        Arc::new(Self { object: Arc::clone(object), scopes: object.scopes.clone(), json })
    }

    /// The JSON for a sidecar of this release of daprd: the object's variant for that release if it has one, or else
    /// `json`.
    pub fn json_for(&self, version: SidecarVersion) -> Bytes {
        self.object.form(version).map_or(&self.json, |form| &form.json).clone()
    }

    pub fn name(&self) -> &str {
        &self.object.key.name
    }
}

/// Shows only key and version, because the content may include Secrets.
impl fmt::Debug for ObjectVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.object.key, self.object.resource_version)
    }
}

/// The type of an event, from the view of one sidecar.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The object was created, or the sidecar's app has entered its scopes.
    Created,
    Updated,
    /// The object was deleted, or the sidecar's app has left its scopes.
    Deleted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub change: Change,
    /// The new version, or the last one of a deleted object.
    pub version: Arc<ObjectVersion>,
    /// When the index created the event, for example on a change from the API server or when a sidecar reconnected.
    pub at: Uptime,
}
