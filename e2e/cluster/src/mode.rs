//! Ways to run the cluster: with or without nodes, their addresses, and their engine.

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

/// The addresses of pods and Services.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IpFamily {
    #[default]
    Ipv4,
    Ipv6,
    /// Both, with IPv6 first.
    Dual,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Provider {
    Docker,
    /// Podman as root. It has its own storage in the state folder, and runs in a network namespace without a way out.
    Podman,
    /// Podman as the user has configured it.
    RootlessPodman,
}
