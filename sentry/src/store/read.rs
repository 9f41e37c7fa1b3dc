//! The result of a read.

use k8s_openapi::api::core::v1::{ConfigMap, Secret};

use crate::core::bundle::snapshot::Snapshot;

#[derive(Debug)]
pub struct Read {
    pub snapshot: Snapshot,
    pub revision: Revision,
}

/// What a write compares with the store.
#[derive(Debug)]
pub enum Revision {
    /// The objects that were read.
    Kubernetes(Box<Objects>),
    /// The content that was read, because files have no revision.
    Files(Box<Snapshot>),
}

impl Revision {
    /// Resource version of the Secret; `None` for files.
    pub fn of_secret(&self) -> Option<&str> {
        match self {
            Self::Kubernetes(objects) => objects.secret.metadata.resource_version.as_deref(),
            Self::Files(_) => None,
        }
    }
}

#[derive(Debug)]
pub struct Objects {
    pub(super) secret: Secret,
    pub(super) config_map: ConfigMap,
}
