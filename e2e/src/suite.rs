//! Runs tests. Each declares what it needs, and the runner provides it, so any test runs alone and in any order.
//!
//! | module | contents |
//! |---|---|
//! | `needs`, `program` | what a test can declare |
//! | `options` | the flags that select tests |
//! | `plan` | which tests run, in which order, and which side by side |
//! | `test_bed` | brings the cluster into the state that a test needs |
//! | `child` | each test is a process, with a log and a time limit |
//! | `test_programs`, `unit` | build and run the test programs of all crates |
//! | `results`, `record` | the table at the end; its file, and the logs |
//! | `snapshot`, `packages`, `inputs` | the state of the files, and which of them can affect a test |
//! | `affected` | the tests that a resumed call runs, and why |

mod affected;
mod child;
mod inputs;
pub mod needs;
mod options;
mod packages;
mod plan;
pub mod program;
mod record;
mod results;
mod snapshot;
mod test_bed;
pub mod test_programs;
pub mod unit;

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use cluster::kind::engine::Choice;
use cluster::kind::pause;
use cluster::lock::{ClusterLock, LOCK_IS_HELD};
use programs::cache::Cache;
use programs::ours::{self, PROGRAMS_VARIABLE};
use programs::progress::{self, ELAPSED_VARIABLE, finished, in_turns, say};
use programs::retry::retried;
use quickstart::commands::{exit_code, is_ci};

use self::affected::{Affected, Candidate};
use self::inputs::Sources;
use self::needs::{Bed, Suite, Test};
pub use self::options::Options;
use self::record::RunRecord;
use self::results::{Code, Verdict};
use self::snapshot::Snapshot;
use self::test_bed::TestBed;
use self::unit::PROGRAM;
use crate::args::{self, Arguments};

/// Names the test that this process is.
pub const TEST_VARIABLE: &str = "DAPRCP_TEST";
/// Tests in namespaces of their own mostly wait, but two cores start only a few pods at a time.
const AT_ONCE: usize = 4;
const SPARED: &str = "they would change the local cluster, which `make stop` removes";

/// Builds the program with the tests, and continues as that one with the same arguments.
pub fn start() -> Result<bool> {
    let built = test_programs::build(&["--test", PROGRAM])?;
    let program = built.iter().find(|program| program.target == PROGRAM).context("cargo has built no tests")?;
    let mut tests = Command::new(&program.path);
    tests.args(std::env::args_os().skip(1)).env(ELAPSED_VARIABLE, progress::elapsed().as_secs().to_string());
    Err(tests.exec()).context("start the tests")
}

/// The `main` of that program.
pub fn main(tests: &[Test]) -> ExitCode {
    progress::start();
    let outcome = match (std::env::var(TEST_VARIABLE), Arguments::try_parse()) {
        (Ok(name), _) => {
            let test = tests.iter().find(|test| test.name() == name).with_context(|| format!("no test is {name}"));
            test.and_then(test_bed::run_in_it).map(|()| true)
        }
        (_, Ok(Arguments { command: args::Command::Test(options) })) => Call::new(tests, &options).and_then(Call::run),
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
        let (selected, snapshot) = (plan::select(all, options)?, Snapshot::of(ours::workspace()));
        let settings = snapshot.is_some().then(|| snapshot::settings(&options.up));
        let snapshot = snapshot.unwrap_or_default();
        let sources = Sources::read(&snapshot)?;
        let mut inputs = unit::inputs(&sources);
        inputs.extend(all.iter().map(|test| (test.name(), sources.of(test))));
        let mut candidates = if options.has_unit_tests() { unit::candidates(&sources.packages) } else { Vec::new() };
        let at_once = |test: &Test| if test.needs.shares_cluster() { AT_ONCE } else { 1 };
        candidates.extend(selected.iter().map(|test| Candidate { name: test.name(), at_once: at_once(test) }));
        let code = Code { settings, snapshot, inputs };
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
        // A build beside a test would break its bounds.
        let programs = (!due.is_empty()).then(|| ours::programs_in(&profile_for(&self.selected))).transpose()?;
        program::prepare(due.iter().flat_map(|test| test.needs.programs), &self.cache)?;
        if !names.is_empty() {
            pause::during(lock.state(), || unit::run_all(names, &record))?;
        }
        let ran = programs.map_or(Ok(()), |programs| {
            Runner { record: &record, programs }.run_all(due, options, &mut TestBed::new(&options.up, &lock))
        });
        if options.release && !had_cluster {
            cluster::cleanup::down(lock.state())?;
        }
        let mut has_passed = record.end();
        if let Some(obstacle) = obstacle.filter(|_| !left_out.is_empty()) {
            println!("{} tests were NOT RUN, because {obstacle}. The table names them.", left_out.len());
            has_passed &= options.release || !options.compat && !is_ci();
        }
        ran.map(|()| has_passed)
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

struct Runner<'a> {
    record: &'a RunRecord,
    programs: PathBuf,
}

impl Runner<'_> {
    fn run_all(&self, tests: Vec<Test>, options: &Options, bed: &mut TestBed<'_>) -> Result<()> {
        let plan::Plan { background, before, beside, after } = plan::arrange(tests, options.shuffle);
        let mut run = |stages: &[plan::Stage]| stages.iter().try_for_each(|stage| self.run_stage(stage, bed));
        run(&before)?;
        thread::scope(|scope| {
            let background =
                scope.spawn(|| background.iter().try_for_each(|test| self.run_one(test, |_| ()).map(drop)));
            run(&beside).and(finished(background))
        })?;
        run(&after)
    }

    fn run_stage(&self, tests: &[Test], bed: &mut TestBed<'_>) -> Result<()> {
        let (first, began) = (&tests[0], Instant::now());
        if first.needs.bed == Bed::Processes {
            return self.run_one(first, |_| ()).map(drop);
        }
        let provided = retried(|| bed.provide(tests));
        self.record.add_set_up(&first.name(), began.elapsed());
        if let Err(error) = provided {
            say(format!("the set-up for {} failed: {error:#}", first.name()));
            test_bed::save_evidence(&self.record.folder_of(&first.name())?);
            tests.iter().try_for_each(|test| self.record.add_obstacle(&test.name(), Verdict::SetUpFailed))?;
            ensure!(bed.has_worked(), "no further test is run, because the cluster does not start");
            return Ok(());
        }
        let passed = in_turns(tests, AT_ONCE, |test| self.run_one(test, test_bed::save_evidence))?;
        bed.was_used(&first.needs, !passed.contains(&false))
    }

    fn run_one(&self, test: &Test, explain: impl Fn(&Path)) -> Result<bool> {
        // Cargo may replace the file of this program meanwhile.
        let mut process = Command::new(format!("/proc/{}/exe", std::process::id()));
        process.env(TEST_VARIABLE, test.name()).env(PROGRAMS_VARIABLE, &self.programs).env(LOCK_IS_HELD, "yes");
        process.env_remove(ELAPSED_VARIABLE);
        // Of the key that a test makes for itself.
        let has_passed = child::run(&test.name(), process.env("COSIGN_PASSWORD", ""), self.record)?;
        if !has_passed {
            explain(&self.record.folder_of(&test.name())?);
        }
        Ok(has_passed)
    }
}
