//! The test programs of all crates. Cargo would run one at a time, although most of them wait for timeouts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use programs::cache::Cache;
use programs::ours::{cargo, workspace};
use programs::progress::in_turns;
use release::compile::run;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::affected::Candidate;
use super::child;
use super::inputs::{Inputs, Sources};
use super::packages::{Packages, Target, folder_of};
use super::record::RunRecord;
use super::results::{Code, Earlier};

const AT_ONCE: usize = 3;
const EXAMPLES: &str = "unit::examples_in_comments";
/// The program with the files of `e2e/tests`.
pub(super) const PROGRAM: &str = "suite";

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

    fn name(&self) -> String {
        name_of(&self.package, &self.target)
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

/// Whether a test program floods a server. It then needs the processors for itself, and is one of the long tests.
pub fn is_flood(target: &str) -> bool {
    target.starts_with("hostile")
}

fn name_of(package: &str, target: &str) -> String {
    format!("unit::{package}::{target}")
}

/// The package and the name of each test program that counts as a unit test.
fn listed(packages: &Packages) -> impl Iterator<Item = (&str, String)> {
    let programs = packages.test_programs().filter(|(_, target)| *target != PROGRAM && !is_flood(target));
    programs.map(|(package, target)| (package, name_of(package, target)))
}

pub(super) fn candidates(packages: &Packages) -> Vec<Candidate> {
    let programs = listed(packages).map(|(_, name)| Candidate { name, at_once: AT_ONCE });
    programs.chain([Candidate { name: EXAMPLES.into(), at_once: 1 }]).collect()
}

pub(super) fn inputs(sources: &Sources) -> BTreeMap<String, Inputs> {
    let programs = listed(&sources.packages).map(|(package, name)| (name, sources.of_unit_tests(package)));
    programs.chain([(EXAMPLES.into(), sources.of_examples())]).collect()
}

/// `e2e unit`. Returns whether all passed.
pub fn run_alone() -> Result<bool> {
    let mut record = RunRecord::begin("unit", &Code::default(), Earlier::Forget, &Cache::of_user()?)?;
    let due = record.select(&candidates(&Packages::of_workspace()?))?;
    run_all(due, &record).map(|()| record.end())
}

/// Builds and runs the unit tests with these names.
pub(super) fn run_all(mut due: BTreeSet<String>, record: &RunRecord) -> Result<()> {
    let mut programs = build(&[])?;
    programs.retain(|program| due.remove(&program.name()));
    // Those of the services take minutes. The short ones fill the gaps at the end.
    programs.sort_by_key(|it| (it.target == "lib" || it.package.starts_with("crates"), Reverse(it.name())));
    if due.remove(EXAMPLES) {
        child::run(EXAMPLES, cargo_test().args(["--doc", "--no-fail-fast"]), record)?;
    }
    ensure!(due.is_empty(), "cargo has not built {due:?}");
    let run = |program: &TestProgram| {
        // A plain `cargo test` ignores those of its tests that install programs.
        let ignored = (program.target == "analyze").then_some("--include-ignored");
        child::run(&program.name(), program.command().args(ignored), record)
    };
    in_turns(&programs, AT_ONCE, run).map(drop)
}
