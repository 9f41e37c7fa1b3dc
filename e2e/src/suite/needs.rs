//! A test, and what it declares.

use anyhow::Result;
use cluster::mode::Platform;
use serde_json::{Value, json};

use super::program::Program;

/// Lists the tests of a file, each after what it needs. The compiler warns of a test that is not listed.
#[macro_export]
macro_rules! tests {
    ($($needs:expr => [$($test:ident),+ $(,)?]),+ $(,)?) => {
        pub const TESTS: &[$crate::suite::needs::Test] = {
            #[allow(unused_imports, clippy::enum_glob_use, reason = "the words for needs, of which a file uses few")]
            use $crate::suite::{needs::Subject::*, needs::*, program::Program::*};
            &[$($(Test { module: module_path!(), function: stringify!($test), needs: $needs, run: || $test().finish() },)+)+]
        };
    };
}

#[derive(Debug, Clone, Copy)]
pub struct Test {
    pub module: &'static str,
    pub function: &'static str,
    pub needs: Needs,
    pub run: fn() -> Result<()>,
}

/// Whether `make test`, `make test-compat` or `make release` runs a test. A later one has more optimised services.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Suite {
    Test,
    Compat,
    Release,
}

impl Suite {
    /// The name of the suite in the files of its record, as in `last-compat.txt`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Test => "test",
            Self::Compat => "compat",
            Self::Release => "release",
        }
    }

    /// The command that runs the suite.
    pub fn command(self) -> &'static str {
        match self {
            Self::Test => "make test",
            Self::Compat => "make test-compat",
            Self::Release => "make release",
        }
    }
}

/// A program of this repository whose behaviour a test judges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    Operator,
    Sentry,
    Placement,
    Injector,
    Scheduler,
    Plugin,
}

impl Subject {
    pub const ALL: &[Self] =
        &[Self::Operator, Self::Sentry, Self::Placement, Self::Injector, Self::Scheduler, Self::Plugin];

    /// The folder of the program's package.
    pub fn package(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Sentry => "sentry",
            Self::Placement => "placement",
            Self::Injector => "injector",
            Self::Scheduler => "scheduler",
            Self::Plugin => "cli",
        }
    }
}

/// All subjects but the plugin.
pub const SERVICES: &[Subject] =
    &[Subject::Operator, Subject::Sentry, Subject::Placement, Subject::Injector, Subject::Scheduler];
/// The services to which a running sidecar connects.
pub const SIDECARS_PEERS: &[Subject] = &[Subject::Operator, Subject::Sentry, Subject::Placement, Subject::Scheduler];

impl Test {
    pub fn file(&self) -> &'static str {
        self.module.rsplit("::").next().unwrap_or(self.module)
    }

    pub fn name(&self) -> String {
        format!("{}::{}", self.file(), self.function)
    }
}

/// What the function of a test returns.
pub trait Outcome<const IS_ASYNC: bool> {
    fn finish(self) -> Result<()>;
}

impl Outcome<false> for Result<()> {
    fn finish(self) -> Result<()> {
        self
    }
}

impl<F: Future<Output = Result<()>>> Outcome<true> for F {
    fn finish(self) -> Result<()> {
        tokio::runtime::Runtime::new()?.block_on(self)
    }
}

/// Where a test runs. The constants of the same names say more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bed {
    Namespace,
    ControlPlane,
    Installation,
    EmptyCluster,
    Processes,
}

/// With which other tests a test shares the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// The test programs of the crates, several at a time, before all other tests.
    Unit,
    /// Several tests at a time in one cluster.
    SharedCluster,
    /// One test at a time has the cluster, and mostly waits.
    WholeCluster,
    /// Plain processes, beside [`Self::WholeCluster`].
    Background,
    /// Computations at the lowest priority, after [`Self::Background`].
    SpareTime,
    /// Nothing else runs.
    Timed,
}

impl Lane {
    /// The number of the lane's tests that run side by side.
    pub fn width(self) -> usize {
        match self {
            // These tests mostly wait, but more of them would overload two cores.
            Self::Unit | Self::SharedCluster => 4,
            Self::WholeCluster | Self::Background | Self::SpareTime | Self::Timed => 1,
        }
    }
}

#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "a test declares each by itself")]
pub struct Needs {
    pub bed: Bed,
    pub programs: &'static [Program],
    /// The values that are added to the acceptance values or to the chart's defaults.
    pub values: fn() -> Value,
    pub has_acceptance_values: bool,
    /// Without one, that of the command line.
    pub platform: Option<Platform>,
    pub is_timed: bool,
    pub uses_spare_time: bool,
    pub series: Option<&'static str>,
    pub spoils: bool,
    pub suite: Suite,
    pub subjects: &'static [Subject],
    /// The pages of the manual whose code blocks the test may use.
    pub pages: &'static [&'static str],
}

/// The test needs no cluster, and starts its own processes.
pub const PROCESSES: Needs = Needs {
    bed: Bed::Processes,
    programs: &[],
    values: || json!({}),
    has_acceptance_values: true,
    platform: None,
    is_timed: false,
    uses_spare_time: false,
    series: None,
    spoils: false,
    suite: Suite::Compat,
    subjects: Subject::ALL,
    pages: &[],
};
/// The test only computes and has no real clock, so it gets the processor time that other tests leave.
pub const SPARE_TIME: Needs = Needs { uses_spare_time: true, ..PROCESSES };
/// The control plane and the samples, beside other tests. The test changes neither.
pub const OWN_NAMESPACE: Needs = Needs { bed: Bed::Namespace, ..PROCESSES };
/// The same alone. The test may replace pods, change values and apply the samples again.
pub const WHOLE_CONTROL_PLANE: Needs = Needs { bed: Bed::ControlPlane, ..PROCESSES };
/// A control plane and samples that were just installed. The test may do anything to them.
pub const NEW_INSTALLATION: Needs = Needs { bed: Bed::Installation, spoils: true, ..PROCESSES };
/// Nodes with the backends and the images, but without Dapr.
pub const EMPTY_CLUSTER: Needs = Needs { bed: Bed::EmptyCluster, ..NEW_INSTALLATION };

impl Needs {
    #[must_use]
    pub const fn with(self, programs: &'static [Program]) -> Self {
        Self { programs, ..self }
    }

    #[must_use]
    pub const fn values(self, values: fn() -> Value) -> Self {
        Self { values, ..self }
    }

    /// Without the acceptance values, so without HA.
    #[must_use]
    pub const fn chart_defaults(self) -> Self {
        Self { has_acceptance_values: false, ..self }
    }

    #[must_use]
    pub const fn on(self, platform: Platform) -> Self {
        Self { platform: Some(platform), ..self }
    }

    /// The test has bounds in seconds, so no other one may use the processors.
    #[must_use]
    pub const fn timed(self) -> Self {
        Self { is_timed: true, ..self }
    }

    /// The tests of a series have the same values and follow each other. Each finds the cluster as the one before has
    /// left it. After a failure, or if the test runs alone, it gets what its needs say.
    #[must_use]
    pub const fn in_series(self, name: &'static str) -> Self {
        Self { series: Some(name), ..self }
    }

    /// The test leaves changes that `helm upgrade` does not undo.
    #[must_use]
    pub const fn spoiling(self) -> Self {
        Self { spoils: true, ..self }
    }

    /// The services must be compiled as for a release, which takes half an hour.
    #[must_use]
    pub const fn released(self) -> Self {
        Self { suite: Suite::Release, ..self }
    }

    /// The test is quick and passes with debug builds, so `make test` runs it.
    #[must_use]
    pub const fn short(self) -> Self {
        Self { suite: Suite::Test, ..self }
    }

    /// The test judges only these programs, so `RESUME=1` does not repeat it after a change of another one.
    #[must_use]
    pub const fn about(self, subjects: &'static [Subject]) -> Self {
        Self { subjects, ..self }
    }

    /// The test uses commands or manifests from these pages. Reading any other page fails.
    #[must_use]
    pub const fn reading(self, pages: &'static [&'static str]) -> Self {
        Self { pages, ..self }
    }

    pub(super) fn lane(&self) -> Lane {
        match self.bed {
            _ if self.is_timed => Lane::Timed,
            Bed::Processes if self.uses_spare_time => Lane::SpareTime,
            Bed::Processes => Lane::Background,
            Bed::Namespace => Lane::SharedCluster,
            Bed::ControlPlane | Bed::Installation | Bed::EmptyCluster => Lane::WholeCluster,
        }
    }

    /// Equal for tests that can use the same Helm release.
    pub(super) fn release(&self) -> (bool, String) {
        (self.has_acceptance_values, (self.values)().to_string())
    }
}
