//! Runs tests. Each declares what it needs, and the runner provides it, so any test runs alone and in any order.
//!
//! | module | contents |
//! |---|---|
//! | `needs`, `program` | what a test can declare |
//! | `options` | the flags that select tests |
//! | `plan` | which tests run, in which order, and which side by side |
//! | `builds`, `runner`, `pacer` | build their programs, and run as many at once as the machine bears |
//! | `test_bed` | brings the cluster into the state that a test needs |
//! | `child` | each test is a process, with a log and a time limit |
//! | `test_programs`, `unit` | build and run the test programs of all crates |
//! | `results`, `record` | the table at the end; its file, and the logs |
//! | `snapshot`, `packages`, `inputs` | the state of the files, and which of them can affect a test |
//! | `affected` | the tests that a resumed call runs, and why |

mod affected;
mod builds;
mod child;
mod inputs;
pub mod needs;
mod options;
mod pacer;
mod packages;
mod plan;
pub mod program;
mod record;
mod results;
mod runner;
mod snapshot;
mod test_bed;
pub mod test_programs;
pub mod unit;

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use cluster::kind::engine::Choice;
use cluster::kind::pause;
use cluster::lock::ClusterLock;
use programs::cache::Cache;
use programs::ours;
use programs::progress::{self, ELAPSED_VARIABLE};
use quickstart::commands::{exit_code, is_ci};

use self::affected::{Affected, Candidate};
use self::inputs::Sources;
use self::needs::{Bed, Suite, Test};
pub use self::options::Options;
use self::record::RunRecord;
use self::results::{Code, Verdict};
use self::runner::Runner;
pub use self::runner::TEST_VARIABLE;
use self::snapshot::Snapshot;
use self::test_bed::TestBed;
use self::unit::PROGRAM;

const SPARED: &str = "they would change the local cluster, which `make stop` removes";
/// The time at which the build of the tests began, in nanoseconds since 1970. The program may lack a later change of a file.
const BUILD_TIME_VARIABLE: &str = "DAPRCP_BUILD_TIME";

/// Builds the program with the tests, and continues as that one with the same arguments.
pub fn start() -> Result<bool> {
    let build_time = UNIX_EPOCH.elapsed()?.as_nanos().to_string();
    let built = test_programs::build(&["--test", PROGRAM])?;
    let program = built.iter().find(|program| program.target == PROGRAM).context("cargo has built no tests")?;
    let mut tests = Command::new(&program.path);
    tests.args(std::env::args_os().skip(1)).env(ELAPSED_VARIABLE, progress::elapsed().as_secs().to_string());
    Err(tests.env(BUILD_TIME_VARIABLE, build_time).exec()).context("start the tests")
}

fn build_time() -> Option<SystemTime> {
    Some(UNIX_EPOCH + Duration::from_nanos(std::env::var(BUILD_TIME_VARIABLE).ok()?.parse().ok()?))
}

/// The arguments with which [`start`] continues. `cargo test` passes others.
#[derive(Parser)]
enum Invocation {
    Test(Options),
}

/// The `main` of that program.
pub fn main(tests: &[Test]) -> ExitCode {
    progress::start();
    let outcome = match (std::env::var(TEST_VARIABLE), Invocation::try_parse()) {
        (Ok(name), _) => {
            let test = tests.iter().find(|test| test.name() == name).with_context(|| format!("no test is {name}"));
            test.and_then(test_bed::run_in_it).map(|()| true)
        }
        (_, Ok(Invocation::Test(options))) => Call::new(tests, &options).and_then(Call::run),
        _ => {
            println!("{} tests were not run: `make e2e` and `make test-compat` provide what they need", tests.len());
            Ok(true)
        }
    };
    exit_code(outcome)
}

/// One call of `e2e test`.
struct Call<'a> {
    options: &'a Options,
    cache: Cache,
    code: Code,
    all: &'a [Test],
    /// The end-to-end tests that the flags select.
    selected: Vec<Test>,
    /// The selected tests including the unit tests.
    candidates: Vec<Candidate>,
}

impl<'a> Call<'a> {
    fn new(all: &'a [Test], options: &'a Options) -> Result<Self> {
        let read_at = Some(build_time().unwrap_or_else(SystemTime::now));
        let (selected, snapshot) = (plan::select(all, options)?, Snapshot::of(ours::workspace()));
        let settings = snapshot.is_some().then(|| snapshot::settings(&options.up));
        let snapshot = snapshot.unwrap_or_default();
        let sources = Sources::read(&snapshot)?;
        let mut inputs = unit::inputs(&sources);
        inputs.extend(all.iter().map(|test| (test.name(), sources.of(test))));
        let mut candidates = if options.has_unit_tests() { unit::candidates(&sources.packages) } else { Vec::new() };
        candidates.extend(selected.iter().map(|test| Candidate { name: test.name(), lane: test.needs.lane() }));
        let code = Code { settings, snapshot, read_at, inputs };
        Ok(Self { options, cache: Cache::of_user()?, code, all, selected, candidates })
    }

    /// Returns whether all selected tests passed.
    fn run(self) -> Result<bool> {
        let (options, suite) = (self.options, self.options.suite());
        if options.list_affected {
            let mut table = record::look_up(suite.name(), &self.code, &self.cache);
            println!("== {}\n{}", suite.command(), Affected::among(&self.candidates, &mut table, options.threshold()));
            return Ok(true);
        }
        if options.release {
            self.refuse_earlier_code()?;
        }
        // Held until the tests have finished, so that no other `up` or `down` changes their cluster.
        let lock = ClusterLock::acquire()?;
        let had_cluster = lock.state().record()?.is_some();
        let obstacle = match options.up.engine()? {
            Choice::NoEngine(reason) => Some(reason),
            Choice::Engine(_) => (options.spare_cluster && had_cluster).then(|| SPARED.to_owned()),
        };
        let can_run = |test: &Test| obstacle.is_none() || test.needs.bed == Bed::Processes;
        if let Some(obstacle) = &obstacle {
            ensure!(
                options.has_unit_tests() || self.selected.iter().any(can_run),
                "no selected test can run, because {obstacle}"
            );
        }
        let mut record = RunRecord::begin(suite.name(), &self.code, options.earlier_results(), &self.cache)?;
        record.expect(&self.names_in(suite));
        // Only unit tests remain in this set.
        let mut names = record.select(&self.candidates)?;
        let (due, left_out): (Vec<_>, Vec<_>) =
            self.selected.iter().copied().filter(|test| names.remove(&test.name())).partition(can_run);
        left_out.iter().try_for_each(|test| record.add_obstacle(&test.name(), Verdict::LacksCluster))?;
        let (due, remarks) = self.without_obstacles(due);
        let programs = (!due.is_empty()).then(|| ours::programs_in(&profile_for(&self.selected))).transpose()?;
        if !names.is_empty() {
            pause::during(lock.state(), || unit::run_all(names, &record))?;
        }
        let ran = programs.map_or(Ok(()), |programs| {
            let plan = plan::arrange(due, options.shuffle);
            Runner::new(&plan, &record, programs).run(&mut TestBed::new(&options.up, &lock), &self.cache)
        });
        if options.release && !had_cluster {
            cluster::cleanup::down(lock.state())?;
        }
        let mut has_passed = record.end();
        print!("{remarks}");
        if let Some(obstacle) = obstacle.filter(|_| !left_out.is_empty()) {
            println!("{} tests were NOT RUN, because {obstacle}. The table names them.", left_out.len());
            has_passed &= options.release || !options.compat && !is_ci();
        }
        ran.map(|()| has_passed)
    }

    /// Returns the tests whose programs this machine can provide, and a line about each of the others.
    fn without_obstacles(&self, mut tests: Vec<Test>) -> (Vec<Test>, String) {
        let mut remarks = String::new();
        tests.retain(|test| {
            let obstacle = test.needs.programs.iter().find_map(|it| it.obstacle(&self.options.architectures));
            remarks.extend(obstacle.map(|obstacle| format!("{} was NOT RUN, because {obstacle}.\n", test.name())));
            obstacle.is_none()
        });
        (tests, remarks)
    }

    /// The names of a suite's end-to-end tests.
    fn names_in(&self, suite: Suite) -> BTreeSet<String> {
        self.all.iter().filter(|test| test.needs.suite == suite).map(Test::name).collect()
    }

    /// A test's subjects are only a guess at what can break it, on which a release must not rest.
    fn refuse_earlier_code(&self) -> Result<()> {
        for suite in [Suite::Test, Suite::Compat] {
            let (mut table, own) = (record::look_up(suite.name(), &self.code, &self.cache), self.names_in(suite));
            // `ONLY` can add tests of other suites, which the advised command would not run.
            table.rows.retain(|test, _| own.contains(test));
            let (count, command) = (table.count(Verdict::PassedOnEarlierCode), suite.command());
            ensure!(
                count == 0,
                "a release accepts no results from earlier code, and the record has {count}: run `{command} RESUME=strict`"
            );
            let (passed, all) = (table.count(Verdict::Passed), own.len());
            println!(
                "By the record, {passed} of the {all} end-to-end tests of `{command}` have passed on these files."
            );
        }
        Ok(())
    }
}

/// The bounds of the long tests are for optimised services. Debug builds leave two cores no time to spare in a rollout.
fn profile_for(tests: &[Test]) -> String {
    match tests.iter().map(|test| test.needs.suite).max() {
        Some(Suite::Release) => ours::RELEASE.into(),
        Some(Suite::Compat) => ours::profile_or(ours::OPTIMISED),
        Some(Suite::Test) | None => ours::cluster_profile(),
    }
}
