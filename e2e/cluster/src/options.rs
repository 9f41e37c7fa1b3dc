//! Options of every command that starts or updates the cluster.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use programs::upstream::{Release, V1_17, V1_18_3, V1_19};

use crate::kind::engine::{self, Choice};
use crate::mode::{Mode, Platform};

#[derive(Debug, Clone, Default, Args)]
pub struct Up {
    /// How to run Kubernetes. Default: with kind, if Docker or Podman can start a container.
    #[arg(long, value_enum)]
    pub mode: Option<Mode>,
    #[command(flatten)]
    pub platform: Platform,
    /// The control plane to install. Upstream's needs its own chart, because it does not know all flags in this one.
    #[arg(long, value_enum, default_value_t)]
    #[arg(requires_ifs([("upstream", "chart"), ("upstream-1.18", "chart"), ("upstream-1.17", "chart")]))]
    pub control_plane: ControlPlane,
    /// Folder with the built operator, sentry, placement, injector and scheduler. Default: build them with the
    /// cargo profile that the variable `DAPRCP_PROFILE` names, or `dev`, or `cluster` in the long tests.
    #[arg(long, value_name = "FOLDER", conflicts_with = "control_plane")]
    pub binaries: Option<PathBuf>,
    /// Folder or package of the chart to install. Default: the package that `make chart` writes.
    #[arg(long, value_name = "PATH")]
    pub chart: Option<PathBuf>,
    /// A file with Helm values. Can be repeated; later files override earlier ones. Default: the values for the
    /// acceptance test.
    #[arg(long = "values", short = 'f', value_name = "FILE")]
    pub values: Vec<PathBuf>,
    /// Start only Kubernetes and the backends.
    #[arg(long)]
    pub no_chart: bool,
}

impl Up {
    /// The release whose sidecars the control plane injects.
    pub fn runtime(&self) -> &'static Release {
        self.control_plane.release().unwrap_or(&V1_19)
    }

    /// The engine for the nodes, unless they are not wanted or cannot start.
    pub fn engine(&self) -> anyhow::Result<Choice> {
        if self.mode == Some(Mode::Processes) {
            return Ok(Choice::NoEngine("--mode=processes starts no containers".into()));
        }
        match engine::choose()? {
            Choice::NoEngine(reason) if self.mode == Some(Mode::Kind) => anyhow::bail!(reason),
            choice => Ok(choice),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum ControlPlane {
    /// This repository's.
    #[default]
    Ours,
    /// Upstream's, to compare it or to test an upgrade.
    Upstream,
    /// Upstream's previous release, with the newest sidecar of 1.18.
    #[value(name = "upstream-1.18")]
    Upstream118,
    /// The release before that, with its sidecar.
    #[value(name = "upstream-1.17")]
    Upstream117,
}

impl ControlPlane {
    /// Upstream's release; `None` for the services of this repository.
    pub const fn release(self) -> Option<&'static Release> {
        match self {
            Self::Ours => None,
            Self::Upstream => Some(&V1_19),
            Self::Upstream118 => Some(&V1_18_3),
            Self::Upstream117 => Some(&V1_17),
        }
    }
}
