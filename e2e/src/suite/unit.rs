//! Runs the test programs of all crates. Cargo would run one at a time, although most of them wait for timeouts.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::thread::available_parallelism;

use anyhow::{Result, ensure};
use programs::cache::Cache;
use programs::progress::in_turns;

use super::affected::Candidate;
use super::child;
use super::inputs::{Inputs, Sources};
use super::needs::Lane;
use super::packages::Packages;
use super::record::RunRecord;
use super::results::{Code, Earlier};
use super::test_programs::{TestProgram, build, cargo_test, is_flood};

/// These programs wait for minutes. They start first, and the others use the processors meanwhile.
const LONGEST: [&str; 3] = ["unit::scheduler::integration", "unit::placement::integration", MOSTLY_WAITING];
/// The tests of this program sleep for nine tenths of their time, so more of them run at once than there are cores.
const MOSTLY_WAITING: &str = "unit::sentry::integration";
const WAITING_TESTS_PER_CORE: usize = 3;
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
    let names = listed(packages).map(|(_, name)| name).chain([EXAMPLES.into()]);
    names.map(|name| Candidate { name, lane: Lane::Unit }).collect()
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
    // The tests within libraries are short, and fill the gaps at the end.
    programs.sort_by_key(|it| (!LONGEST.contains(&name(it).as_str()), it.target == "lib", name(it)));
    if due.remove(EXAMPLES) {
        child::run(EXAMPLES, Lane::Unit, cargo_test().args(["--doc", "--no-fail-fast"]), record)?;
    }
    ensure!(due.is_empty(), "cargo has not built {due:?}");
    let run = |program: &TestProgram| child::run(&name(program), Lane::Unit, &mut command_for(program), record);
    in_turns(&programs, Lane::Unit.width(), run).map(drop)
}

fn command_for(program: &TestProgram) -> Command {
    let mut command = program.command();
    // A plain `cargo test` ignores the tests of `analyze` that install programs.
    command.args((program.target == "analyze").then_some("--include-ignored"));
    let mostly_waits = name_of(&program.package, &program.target) == MOSTLY_WAITING;
    if mostly_waits && std::env::var_os("RUST_TEST_THREADS").is_none() {
        let threads = WAITING_TESTS_PER_CORE * available_parallelism().map_or(1, usize::from);
        command.arg(format!("--test-threads={threads}"));
    }
    command
}
