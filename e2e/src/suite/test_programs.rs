//! Builds the test programs of the workspace's crates.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use programs::ours::{cargo, workspace};
use release::compile::run;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::packages::{Target, folder_of};

#[derive(Debug, Serialize, Deserialize)]
pub struct TestProgram {
    /// The folder of the package, relative to the repository.
    pub package: String,
    pub target: String,
    pub path: PathBuf,
}

impl TestProgram {
    fn in_message(line: &str) -> Option<Self> {
        let message = serde_json::from_str::<Value>(line).ok().filter(|message| message["profile"]["test"] == true)?;
        Some(Self {
            package: folder_of(Path::new(message["manifest_path"].as_str()?))?.into(),
            target: Target::deserialize(&message["target"]).ok()?.label().into(),
            path: message["executable"].as_str()?.into(),
        })
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(workspace().join(&self.package));
        command
    }
}

/// For fewer packages than the workspace, cargo would compile their libraries again with other features.
pub(super) fn cargo_test() -> Command {
    let mut test = Command::new(cargo());
    test.args(["test", "--locked", "--workspace"]).current_dir(workspace());
    test
}

/// Builds the test programs that these flags of cargo select.
pub fn build(targets: &[&str]) -> Result<Vec<TestProgram>> {
    build_with(cargo_test().args(targets), "building the tests")
}

/// Builds the optimised simulations, and placement's floods.
pub fn build_simulations() -> Result<Vec<TestProgram>> {
    let mut test = Command::new(cargo());
    test.args(["test", "--locked", "--profile=sim", "--package=placement", "--package=scheduler", "--test=sim"]);
    test.args(["--test=sim_clusters", "--test=hostile_namespaces"]);
    build_with(test.current_dir(workspace()), "building the simulations")
}

fn build_with(test: &mut Command, doing: &str) -> Result<Vec<TestProgram>> {
    test.args(["--no-run", "--message-format=json-render-diagnostics"]);
    Ok(run(test, doing)?.lines().filter_map(TestProgram::in_message).collect())
}

/// Whether a test program floods a server. It then needs the processors for itself, and is one of the long tests.
pub fn is_flood(target: &str) -> bool {
    target.starts_with("hostile")
}
