//! Programs for an API server that runs as a plain process.

use std::path::PathBuf;

use anyhow::Result;

use crate::cache::Cache;
use crate::conda::{ETCD, KUBECTL, KUBERNETES};

#[derive(Debug, Clone)]
pub struct ApiArtifacts {
    /// Folder with `etcd`.
    pub etcd: PathBuf,
    /// Folder with the programs of Kubernetes.
    pub kubernetes: PathBuf,
    pub kubectl: PathBuf,
}

impl ApiArtifacts {
    /// Installs whatever is not in the cache.
    pub fn install(cache: &Cache) -> Result<Self> {
        let kubectl = KUBECTL.install(cache)?.join("kubectl");
        Ok(Self { etcd: ETCD.install(cache)?, kubernetes: KUBERNETES.install(cache)?, kubectl })
    }
}
