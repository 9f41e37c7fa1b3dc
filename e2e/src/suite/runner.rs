//! Carries out a plan: builds the programs that its tests need, and runs its lanes side by side.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use cluster::lock::LOCK_IS_HELD;
use programs::cache::Cache;
use programs::ours::PROGRAMS_VARIABLE;
use programs::progress::{ELAPSED_VARIABLE, finished, in_turns, say};
use programs::retry::retried;

use super::child;
use super::needs::{Bed, Test};
use super::plan::{Plan, Stage};
use super::program::Program;
use super::record::RunRecord;
use super::results::Verdict;
use super::test_bed::{self, TestBed};

/// Names the test that this process is.
pub const TEST_VARIABLE: &str = "DAPRCP_TEST";
/// The nice value of the lowest priority.
const LOWEST_PRIORITY: i32 = 19;

pub struct Runner<'a> {
    pub record: &'a RunRecord,
    pub cache: &'a Cache,
    /// The folder with the services and the plugin.
    pub programs: PathBuf,
}

fn programs_of<'a>(tests: impl Iterator<Item = &'a Test>) -> BTreeSet<Program> {
    tests.flat_map(|test| test.needs.programs).copied().collect()
}

impl Runner<'_> {
    pub fn run(&self, plan: &Plan, bed: &mut TestBed<'_>) -> Result<()> {
        let Plan { spare, background, before, beside, after } = plan;
        let early = programs_of(before.iter().chain(beside).flatten().chain(background));
        let late = &programs_of(after.iter().flatten().chain(spare)) - &early;
        let mut run = |stages: &[Stage]| stages.iter().try_for_each(|stage| self.run_stage(stage, bed));
        self.build(&early)?;
        thread::scope(|scope| {
            let spare = scope.spawn(|| {
                // On Linux, this applies only to the calling thread and to the processes that it starts.
                rustix::process::setpriority_process(None, LOWEST_PRIORITY).context("lower the priority")?;
                self.build(&late).and_then(|()| self.run_without_cluster(spare))
            });
            run(before)?;
            let background = scope.spawn(|| self.run_without_cluster(background));
            run(beside).and(finished(background)).and(finished(spare))
        })?;
        run(after)
    }

    fn build(&self, programs: &BTreeSet<Program>) -> Result<()> {
        programs.iter().try_for_each(|program| program.build(self.cache))
    }

    fn run_without_cluster(&self, tests: &[Test]) -> Result<()> {
        tests.iter().try_for_each(|test| self.run_one(test, |_| ()).map(drop))
    }

    fn run_stage(&self, tests: &[Test], bed: &mut TestBed<'_>) -> Result<()> {
        let (first, began) = (&tests[0], Instant::now());
        if first.needs.bed == Bed::Processes {
            return self.run_without_cluster(tests);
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
        let passed = in_turns(tests, first.needs.lane().width(), |test| self.run_one(test, test_bed::save_evidence))?;
        bed.was_used(&first.needs, !passed.contains(&false))
    }

    fn run_one(&self, test: &Test, explain: impl Fn(&Path)) -> Result<bool> {
        // Cargo may replace the file of this program meanwhile.
        let mut process = Command::new(format!("/proc/{}/exe", std::process::id()));
        process.env(TEST_VARIABLE, test.name()).env(PROGRAMS_VARIABLE, &self.programs).env(LOCK_IS_HELD, "yes");
        process.env_remove(ELAPSED_VARIABLE);
        // The password of the key that a test makes for itself.
        let has_passed = child::run(&test.name(), test.needs.lane(), process.env("COSIGN_PASSWORD", ""), self.record)?;
        if !has_passed {
            explain(&self.record.folder_of(&test.name())?);
        }
        Ok(has_passed)
    }
}
