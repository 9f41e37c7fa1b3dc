//! The result of reading the stored trust bundle: its content, and the revision on which a later write is conditional.

use k8s_openapi::api::core::v1::{ConfigMap, Secret};

use crate::core::bundle::snapshot::Snapshot;

#[derive(Debug)]
pub struct Read {
    pub snapshot: Snapshot,
    pub revision: Revision,
}

/// The version of the store that was read. A write fails if its target no longer matches it.
#[derive(Debug)]
pub enum Revision {
    /// The Secret and the ConfigMap as they were read, with their resource versions.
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
