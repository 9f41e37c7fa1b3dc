//! Builds the programs of the tests one after the other, while the tests that do not need them already run.

use std::panic::{RefUnwindSafe, catch_unwind};
use std::sync::OnceLock;

use anyhow::{Result, anyhow};
use programs::progress::step;

use super::needs::Test;
use super::program::Program;

/// Programs in the order of their first use, each with the result of its build.
pub struct Builds(Vec<(Program, OnceLock<Result<(), String>>)>);

impl Builds {
    pub fn for_tests<'a>(tests: impl Iterator<Item = &'a Test>) -> Self {
        let mut builds = Vec::new();
        for program in tests.flat_map(|test| test.needs.programs) {
            if builds.iter().all(|(known, _)| known != program) {
                builds.push((*program, OnceLock::new()));
            }
        }
        Self(builds)
    }

    /// Builds all programs. A failure affects only the tests that need that program.
    pub fn run(&self, build: impl Fn(Program) -> Result<()> + RefUnwindSafe) {
        for (program, result) in &self.0 {
            let built = catch_unwind(|| build(*program)).unwrap_or_else(|_| Err(anyhow!("the build panicked")));
            result.get_or_init(|| built.map_err(|error| format!("{error:#}")));
        }
    }

    /// Waits until [`Self::run`] has built the programs of a test. Fails if one could not be built.
    pub fn wait_for(&self, test: &Test) -> Result<()> {
        let mut needed = self.0.iter().filter(|(program, _)| test.needs.programs.contains(program));
        needed.try_for_each(|(program, result)| {
            let built = result.get().unwrap_or_else(|| step(&format!("waiting for {program:?}"), || result.wait()));
            built.clone().map_err(|error| anyhow!("build {program:?}: {error}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, Mutex};
    use std::thread;

    use anyhow::ensure;

    use super::super::needs::PROCESSES;
    use super::Program::{Cosign, Crane, Helm4};
    use super::*;

    fn needing(programs: &'static [Program]) -> Test {
        Test { module: "file", function: "test", needs: PROCESSES.with(programs), run: || Ok(()) }
    }

    #[test]
    fn a_test_starts_while_the_programs_of_later_tests_are_still_built() {
        let tests = [needing(&[Cosign]), needing(&[Crane, Cosign])];
        let (builds, first_has_started, built) = (Builds::for_tests(tests.iter()), Barrier::new(2), Mutex::new(vec![]));
        let build = |program| {
            if program == Crane {
                first_has_started.wait();
            }
            built.lock().unwrap().push(program);
            Ok(())
        };
        thread::scope(|scope| {
            scope.spawn(|| builds.run(build));
            builds.wait_for(&tests[0]).unwrap();
            let built_before_first = built.lock().unwrap().clone();
            first_has_started.wait();
            builds.wait_for(&tests[1]).unwrap();
            assert_eq!(built_before_first, [Cosign]);
            assert_eq!(*built.lock().unwrap(), [Cosign, Crane]);
        });
    }

    #[test]
    fn a_failed_build_affects_only_the_tests_that_need_the_program() {
        let tests = [needing(&[Crane]), needing(&[Helm4]), needing(&[Cosign])];
        let builds = Builds::for_tests(tests.iter());
        builds.run(|program| {
            assert_ne!(program, Helm4);
            ensure!(program != Crane, "no network");
            Ok(())
        });
        let errors = tests.map(|test| builds.wait_for(&test).err().map(|error| error.to_string()).unwrap_or_default());
        assert_eq!(errors, ["build Crane: no network", "build Helm4: the build panicked", ""]);
    }
}
