//! Ways to run the cluster.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Three nodes of kind, in Docker or Podman.
    #[value(alias = "node")]
    #[serde(alias = "node")]
    Kind,
    /// API server, etcd, controller manager and the services as plain processes, without pods.
    Processes,
}
