//! What sidecars receive: versions of objects, and events about them.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::sidecar_version::SidecarVersion;
use crate::core::Uptime;
use crate::core::encoding::object::{Object, Scopes};

/// One version of an object with its Secrets resolved.
#[derive(Clone, PartialEq, Eq)]
pub struct ObjectVersion {
    pub object: Arc<Object>,
    /// The scopes of `object`, or fewer: apps that left the scopes lose the object even while a newer version waits
    /// for its Secrets.
    pub scopes: Scopes,
    /// As in the reply to a list call.
    pub json: Bytes,
}

impl ObjectVersion {
    pub fn new(object: &Arc<Object>, json: Bytes) -> Arc<Self> {
        Arc::new(Self { object: Arc::clone(object), scopes: object.scopes.clone(), json })
    }

    /// What a sidecar of this version gets.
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
    /// Created, or now in scope.
    Created,
    Updated,
    /// Deleted, or no longer in scope.
    Deleted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub change: Change,
    /// The new version, or the last one of a deleted object.
    pub version: Arc<ObjectVersion>,
    /// When the API server reported the change.
    pub at: Uptime,
}
