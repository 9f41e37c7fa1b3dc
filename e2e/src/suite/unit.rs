//! Runs the test programs of all crates. Cargo would run one at a time, although most of them wait for timeouts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use programs::cache::Cache;
use programs::progress::in_turns;

use super::affected::Candidate;
use super::child;
use super::inputs::{Inputs, Sources};
use super::packages::Packages;
use super::record::RunRecord;
use super::results::{Code, Earlier};
use super::test_programs::{TestProgram, build, cargo_test, is_flood};

const AT_ONCE: usize = 3;
const EXAMPLES: &str = "unit::examples_in_comments";
/// The program with the files of `e2e/tests`.
pub(super) const PROGRAM: &str = "suite";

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
    let name = |program: &TestProgram| name_of(&program.package, &program.target);
    let mut programs = build(&[])?;
    programs.retain(|program| due.remove(&name(program)));
    // Those of the services take minutes. The short ones fill the gaps at the end.
    programs.sort_by_key(|it| (it.target == "lib" || it.package.starts_with("crates"), Reverse(name(it))));
    if due.remove(EXAMPLES) {
        child::run(EXAMPLES, cargo_test().args(["--doc", "--no-fail-fast"]), record)?;
    }
    ensure!(due.is_empty(), "cargo has not built {due:?}");
    let run = |program: &TestProgram| {
        // A plain `cargo test` ignores those of its tests that install programs.
        let ignored = (program.target == "analyze").then_some("--include-ignored");
        child::run(&name(program), program.command().args(ignored), record)
    };
    in_turns(&programs, AT_ONCE, run).map(drop)
}
