//! The test programs of all crates. Cargo would run one at a time, although most of them wait for timeouts.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use programs::cache::Cache;
use programs::ours::{cargo, workspace};
use programs::progress::in_turns;
use release::compile::run;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::child;
use super::record::{Earlier, RunRecord};

const AT_ONCE: usize = 3;
const EXAMPLES: &str = "unit::examples_in_comments";
/// The program with the files of `e2e/tests`.
pub(super) const PROGRAM: &str = "suite";

#[derive(Debug, Serialize, Deserialize)]
pub struct TestProgram {
    /// Relative to the repository.
    pub package: PathBuf,
    pub target: String,
    pub path: PathBuf,
}

impl TestProgram {
    fn in_message(line: &str) -> Option<Self> {
        let message = serde_json::from_str::<Value>(line).ok().filter(|message| message["profile"]["test"] == true)?;
        let (manifest, target) = (PathBuf::from(message["manifest_path"].as_str()?), &message["target"]);
        Some(Self {
            package: manifest.parent()?.strip_prefix(workspace()).ok()?.into(),
            target: if target["kind"][0] == "lib" { "lib" } else { target["name"].as_str()? }.into(),
            path: message["executable"].as_str()?.into(),
        })
    }

    fn name(&self) -> String {
        format!("unit::{}::{}", self.package.display(), self.target)
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(workspace().join(&self.package));
        command
    }
}

/// For fewer packages than the workspace, cargo would compile their libraries again with other features.
fn cargo_test() -> Command {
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

/// `e2e unit`. Returns whether all passed.
pub fn run_alone() -> Result<bool> {
    let record = RunRecord::begin("unit", None, Earlier::Forget, &Cache::of_user()?)?;
    run_all(&record).map(|()| record.end())
}

pub(super) fn run_all(record: &RunRecord) -> Result<()> {
    let mut programs = build(&[])?;
    programs.retain(|program| program.target != PROGRAM);
    anyhow::ensure!(!programs.is_empty(), "cargo has named no test program in {}", workspace().display());
    // Those of the services take minutes. The short ones fill the gaps at the end.
    programs.sort_by_key(|it| (it.target == "lib" || it.package.starts_with("crates"), Reverse(it.name())));
    record.expect(programs.iter().map(TestProgram::name).chain([EXAMPLES.into()]))?;
    for name in record.select(vec![EXAMPLES], ToString::to_string)? {
        child::run(name, cargo_test().args(["--doc", "--no-fail-fast"]), record)?;
    }
    let programs = record.select(programs, TestProgram::name)?;
    let run = |program: &TestProgram| {
        // A plain `cargo test` ignores those of its tests that install programs.
        let ignored = (program.target == "analyze").then_some("--include-ignored");
        child::run(&program.name(), program.command().args(ignored), record)
    };
    // These flood a server and bound its answers in seconds, so they need the processors for themselves.
    let (floods, others): (Vec<_>, Vec<_>) = programs.into_iter().partition(|it| it.target.starts_with("hostile"));
    in_turns(&floods, 1, run)?;
    in_turns(&others, AT_ONCE, run).map(drop)
}
