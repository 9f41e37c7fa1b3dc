//! Runs tests. Each declares what it needs, and the runner provides it, so any test runs alone and in any order.
//!
//! | module | contents |
//! |---|---|
//! | `needs`, `program` | what a test can declare |
//! | `options` | the flags that select tests |
//! | `plan` | which tests run, in which order, and which side by side |
//! | `test_bed` | brings the cluster into the state that a test needs |
//! | `child` | each test is a process, with a log and a time limit |
//! | `unit` | the test programs of all crates |
//! | `record` | the table at the end |

mod child;
pub mod needs;
mod options;
mod plan;
pub mod program;
mod record;
mod test_bed;
pub mod unit;

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use clap::Parser;
use cluster::engine::Machine;
use cluster::lock::{ClusterLock, LOCK_IS_HELD};
use programs::cache::Cache;
use programs::command::find;
use programs::ours::{self, PROGRAMS_VARIABLE};
use programs::progress::{self, finished, in_turns, say};

use self::needs::{Bed, Suite, Test};
pub use self::options::Options;
use self::record::RunRecord;
use self::test_bed::TestBed;
use self::unit::PROGRAM;
use crate::args::{self, Arguments};

/// Names the test that this process is.
pub const TEST_VARIABLE: &str = "DAPRCP_TEST";
/// Tests in namespaces of their own mostly wait, but two cores start only a few pods at a time.
const AT_ONCE: usize = 4;

/// Builds the program with the tests, and continues as that one with the same arguments.
pub fn start(options: &Options) -> Result<bool> {
    if options.release && (find("docker").or_else(|| find("podman")).is_none() || Machine::look().choose().is_none()) {
        say("the programs of the release were NOT tested, because neither Docker nor Podman runs on this machine");
        return Ok(true);
    }
    let built = unit::build(if options.unit { &[] } else { &["--test", PROGRAM] })?;
    let program = built.iter().find(|program| program.target == PROGRAM).context("cargo has built no tests")?;
    Err(Command::new(&program.path).args(std::env::args_os().skip(1)).exec()).context("start the tests")
}

/// The `main` of that program.
pub fn main(tests: &[Test]) -> ExitCode {
    progress::start();
    let outcome = match (std::env::var(TEST_VARIABLE), Arguments::try_parse()) {
        (Ok(name), _) => {
            let test = tests.iter().find(|test| test.name() == name).with_context(|| format!("no test is {name}"));
            test.and_then(test_bed::run_in_it).map(|()| true)
        }
        (_, Ok(Arguments { command: args::Command::Test(options) })) => run(tests, &options),
        _ => {
            println!("{} tests were not run: `make e2e` and `make test-compat` provide what they need", tests.len());
            Ok(true)
        }
    };
    args::exit_code(outcome)
}

/// Returns whether all selected tests passed.
fn run(all: &[Test], options: &Options) -> Result<bool> {
    let (selected, cache) = (plan::select(all, options)?, Cache::of_user()?);
    // Held until the tests have finished, so that no other `up` or `down` changes their cluster.
    let lock = ClusterLock::acquire()?;
    let record = RunRecord::begin(&format!("{:?}", options.suite()).to_lowercase(), &cache)?;
    record.expect(all.iter().filter(|test| test.suite() == options.suite()).map(Test::name))?;
    // A build beside a test would break its bounds.
    let programs = ours::programs_in(&profile_for(&selected))?;
    program::prepare(selected.iter().flat_map(|test| test.needs.programs), &cache)?;
    if options.unit {
        unit::run_all(&record)?;
    }
    let runner = Runner { record: &record, programs };
    let had_cluster = lock.state().record()?.is_some();
    let ran = runner.run_all(selected, options, &mut TestBed::new(&options.up, &lock));
    if options.release && !had_cluster {
        cluster::cleanup::down(lock.state())?;
    }
    let has_passed = record.end();
    ran.map(|()| has_passed)
}

/// The bounds of the long tests are for optimised services. Debug builds leave two cores no time to spare in a rollout.
fn profile_for(tests: &[Test]) -> String {
    match tests.iter().map(Test::suite).max() {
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
        let provided = bed.provide(tests);
        self.record.add_set_up(began.elapsed());
        if let Err(error) = provided {
            say(format!("the set-up for {} failed: {error:#}", first.name()));
            test_bed::save_evidence(&self.record.folder_of(&first.name())?);
            if !bed.has_worked() {
                bail!("no further test is run, because the cluster does not start");
            }
            return tests.iter().try_for_each(|test| self.record.lacks_set_up(&test.name()));
        }
        let passed = in_turns(tests, AT_ONCE, |test| self.run_one(test, test_bed::save_evidence))?;
        bed.was_used(&first.needs, !passed.contains(&false))
    }

    fn run_one(&self, test: &Test, explain: impl Fn(&Path)) -> Result<bool> {
        // Cargo may replace the file of this program meanwhile.
        let mut process = Command::new(format!("/proc/{}/exe", std::process::id()));
        process.env(TEST_VARIABLE, test.name()).env(PROGRAMS_VARIABLE, &self.programs).env(LOCK_IS_HELD, "yes");
        // Of the key that a test makes for itself.
        let has_passed = child::run(&test.name(), process.env("COSIGN_PASSWORD", ""), self.record)?;
        if !has_passed {
            explain(&self.record.folder_of(&test.name())?);
        }
        Ok(has_passed)
    }
}
