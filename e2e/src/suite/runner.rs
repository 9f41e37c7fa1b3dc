//! Carries out a plan: runs its lanes side by side, while the programs of later tests are built.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Error, Result, ensure};
use cluster::lock::LOCK_IS_HELD;
use programs::cache::Cache;
use programs::ours::PROGRAMS_VARIABLE;
use programs::progress::{ELAPSED_VARIABLE, finished, in_turns, say};
use programs::retry::retried;

use super::builds::Builds;
use super::child;
use super::needs::{Bed, Test};
use super::pacer::Pacer;
use super::plan::{Plan, Stage};
use super::record::RunRecord;
use super::results::Verdict;
use super::test_bed::{self, TestBed};

/// Names the test that this process is.
pub const TEST_VARIABLE: &str = "DAPRCP_TEST";
/// The nice value of the lowest priority.
const LOWEST_PRIORITY: i32 = 19;

pub struct Runner<'a> {
    plan: &'a Plan,
    record: &'a RunRecord,
    /// The folder with the services and the plugin.
    programs: PathBuf,
    builds: Builds,
    /// Whether a test without a cluster runs at the normal priority.
    is_background_busy: AtomicBool,
}

/// On Linux, this applies only to the calling thread and to the processes that it starts.
fn lower_priority() {
    if let Err(error) = rustix::process::setpriority_process(None, LOWEST_PRIORITY) {
        say(format!("builds and simulations keep the priority of the other tests: {error}"));
    }
}

impl<'a> Runner<'a> {
    pub fn new(plan: &'a Plan, record: &'a RunRecord, programs: PathBuf) -> Self {
        let Plan { spare, background, before, beside, after } = plan;
        let tests = before.iter().chain(beside).flatten().chain(background).chain(spare).chain(after.iter().flatten());
        Self { plan, record, programs, builds: Builds::for_tests(tests), is_background_busy: false.into() }
    }

    pub fn run(&self, bed: &mut TestBed<'_>, cache: &Cache) -> Result<()> {
        let Plan { spare, background, before, beside, after } = self.plan;
        let mut run = |stages: &[Stage]| stages.iter().try_for_each(|stage| self.run_stage(stage, bed));
        // The scope also waits for the builds, which must not run beside a timed test.
        thread::scope(|scope| {
            scope.spawn(|| {
                lower_priority();
                self.builds.run(|program| program.build(cache));
            });
            run(before)?;
            let without_cluster = scope.spawn(|| {
                background.iter().try_for_each(|test| self.run_without_cluster(test))?;
                lower_priority();
                spare.iter().try_for_each(|test| self.run_without_cluster(test))
            });
            run(beside).and(finished(without_cluster))
        })?;
        run(after)
    }

    /// Waits for the programs of a test, and returns whether they could be built.
    fn has_programs(&self, test: &Test) -> Result<bool> {
        self.builds.wait_for(test).map(|()| true).or_else(|error| self.fail_set_up(&[*test], &error).map(|()| false))
    }

    fn fail_set_up(&self, tests: &[Test], error: &Error) -> Result<()> {
        say(format!("the set-up for {} failed: {error:#}", tests[0].name()));
        tests.iter().try_for_each(|test| self.record.add_obstacle(&test.name(), Verdict::SetUpFailed))
    }

    fn run_without_cluster(&self, test: &Test) -> Result<()> {
        if self.has_programs(test)? {
            self.is_background_busy.store(!test.needs.uses_spare_time, Ordering::Relaxed);
            self.run_one(test, |_| ())?;
            self.is_background_busy.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    fn run_stage(&self, stage: &[Test], bed: &mut TestBed<'_>) -> Result<()> {
        if stage[0].needs.bed == Bed::Processes {
            return stage.iter().try_for_each(|test| self.run_without_cluster(test));
        }
        let mut tests = Vec::new();
        for test in stage {
            tests.extend(self.has_programs(test)?.then_some(*test));
        }
        let (Some(first), began) = (tests.first(), Instant::now()) else { return Ok(()) };
        // A nice value counts only within a control group, so builds yield to the nodes only if these weigh more.
        // That would also slow down a test without a cluster.
        let provided = retried(|| bed.provide(&tests, !self.is_background_busy.load(Ordering::Relaxed)));
        self.record.add_set_up(&first.name(), began.elapsed());
        if let Err(error) = provided {
            self.fail_set_up(&tests, &error)?;
            test_bed::save_evidence(&self.record.folder_of(&first.name())?);
            ensure!(bed.has_worked(), "no further test is run, because the cluster does not start");
            return Ok(());
        }
        let pacer = Pacer::default();
        let run = |test: &Test| pacer.run(|| self.run_one(test, test_bed::save_evidence));
        let passed = in_turns(&tests, first.needs.lane().width(), run)?;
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
