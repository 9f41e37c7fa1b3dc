//! The two sides of each comparison, and where their programs are.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;
use programs::cache::Cache;
use programs::ours::build_released;
use programs::upstream::{Part, V1_19};

#[derive(Debug, Clone, Args)]
pub struct Comparison {
    /// Folder with the built services. Default: build them in release mode.
    #[arg(long, value_name = "FOLDER", global = true)]
    pub binaries: Option<PathBuf>,
    /// Runs of each comparison. The medians are printed.
    #[arg(long, value_name = "TIMES", default_value_t = 3, global = true)]
    pub repeat: usize,
}

/// Folders with the programs of both sides.
#[derive(Debug, Clone)]
pub struct Programs {
    ours: PathBuf,
    /// Upstream's control plane and its scheduler, if they are measured.
    upstream: Option<(PathBuf, PathBuf)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// Upstream's unmodified service of 1.19.
    Upstream,
    /// The service of this repository.
    Ours,
}

/// In the order of the columns in the tables of results.
pub const SIDES: [Side; 2] = [Side::Upstream, Side::Ours];

/// Makes something for each side.
pub fn both<T>(make: impl Fn(Side) -> Result<T>) -> Result<[T; 2]> {
    Ok([make(Side::Upstream)?, make(Side::Ours)?])
}

impl Side {
    /// Position in [`SIDES`], and in every other pair.
    pub const fn index(self) -> usize {
        self as usize
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::Upstream => "upstream",
        }
    }
}

impl Programs {
    /// Builds all programs that do not exist yet. `services` limits those of this repository.
    pub fn build(ours: Option<&Path>, services: &[&str]) -> Result<Self> {
        let cache = Cache::of_user()?;
        let upstream = (V1_19.build(&cache, Part::ControlPlane)?, V1_19.build(&cache, Part::Scheduler)?);
        Ok(Self { upstream: Some(upstream), ..Self::build_ours(ours, services)? })
    }

    /// The same without upstream's programs.
    pub fn build_ours(ours: Option<&Path>, services: &[&str]) -> Result<Self> {
        let ours = match ours {
            // A server runs in a folder of its own.
            Some(folder) => std::path::absolute(folder)?,
            None => build_released(services)?,
        };
        Ok(Self { ours, upstream: None })
    }

    pub fn path(&self, side: Side, service: &str) -> PathBuf {
        let upstream = || self.upstream.as_ref().expect("a side is only measured if its programs are built");
        match side {
            Side::Ours => self.ours.join(service),
            Side::Upstream if service == "scheduler" => upstream().1.join(service),
            Side::Upstream => upstream().0.join(service),
        }
    }
}
