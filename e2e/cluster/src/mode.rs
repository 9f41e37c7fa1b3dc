//! Ways to run the cluster: with or without nodes, their platform, and their engine.

use clap::{Args, ValueEnum};
use programs::conda::{KUBERNETES, OLDEST_KUBERNETES, Package};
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

/// What only a new cluster can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Args, Serialize, Deserialize)]
#[serde(default)]
pub struct Platform {
    /// The addresses of pods and Services. A running cluster with other ones is replaced.
    #[arg(long, value_enum, default_value_t)]
    pub ip_family: IpFamily,
    /// The network plugin. A running cluster with another one is replaced.
    #[arg(long, value_enum, default_value_t)]
    pub cni: Cni,
    /// Run the oldest supported Kubernetes. A running cluster with another version is replaced.
    #[arg(long)]
    pub oldest_kubernetes: bool,
}

impl Platform {
    pub const fn with(ip_family: IpFamily) -> Self {
        Self { ip_family, cni: Cni::Kind, oldest_kubernetes: false }
    }

    pub const fn kubernetes(self) -> &'static Package {
        if self.oldest_kubernetes { &OLDEST_KUBERNETES } else { &KUBERNETES }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cni {
    /// That of the nodes' image, with kube-proxy.
    #[default]
    Kind,
    /// Cilium, without kube-proxy. Only for IPv4.
    Cilium,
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
