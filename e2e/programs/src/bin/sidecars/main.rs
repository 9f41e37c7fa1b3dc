//! The program `sidecars`, which gives `make robustness` a folder with a sidecar of each release.

use std::path::PathBuf;

use anyhow::{Context, Result};
use programs::cache::Cache;
use programs::{progress, robustness};

fn main() -> Result<()> {
    progress::start();
    let folder = std::env::args_os().nth(1).map(PathBuf::from).context("usage: sidecars FOLDER")?;
    robustness::link_sidecars(&Cache::of_user()?, &folder)
}
