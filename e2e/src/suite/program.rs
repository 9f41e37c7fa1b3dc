//! Programs that only some tests need. None is built beside a test with time bounds.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use cluster::kind::network_policies;
use cluster::{Cluster, nodes};
use programs::artifacts::ApiArtifacts;
use programs::cache::Cache;
use programs::conda::{COSIGN, CRANE, ETCD, HELM, HELM_4, PROMETHEUS};
use programs::ours::{self, OTHER_ARCHITECTURE};
use programs::progress::side_by_side;
use programs::python_sdk::PythonApp;
use programs::registry::Registries;
use programs::sidecar::sidecar;
use programs::upstream::{
    Part, Release, V1_16, V1_16_PATCHED, V1_17, V1_18, V1_18_3, V1_18_POLICY, V1_18_SQLITE, V1_19,
};
use programs::{backend_images, cilium, former, modules, packages, platforms, robustness, samples};
use release::architecture::Architecture;

use super::test_programs::{self, TestProgram};

const SIDECARS: [&Release; 4] = [&V1_18, &V1_17, &V1_16, &V1_16_PATCHED];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Program {
    /// daprd 1.18 and the samples, as plain programs and as images.
    Daprd,
    /// daprd 1.16 to 1.18, also as images.
    AllSidecars,
    /// daprd 1.18.3, which hangs when its lease expires.
    HangingSidecar,
    Upstream117,
    Upstream118,
    Upstream119,
    UpstreamsCases,
    PlacementHost,
    /// The chart and the services of the last release.
    LastRelease,
    CargoInstalled,
    /// The released programs for the processor that this machine does not have, and qemu.
    OtherArchitecture,
    Cilium,
    /// The test programs of other crates, and what their ignored tests need.
    IgnoredTests,
    /// The optimised simulations of placement and of the scheduler.
    Simulations,
    /// Runs on the nodes, and enforces NetworkPolicies.
    PolicyController,
    /// Delays the calls of fsync in another program.
    SlowSync,
    /// The checker of `make robustness`.
    Robustness,
    /// The sidecars of all minor releases that it runs.
    ActorHosts,
    /// OpenBao, cert-manager and an API server as plain programs.
    ExternalAuthorities,
    /// Python with Dapr's SDK.
    PythonSdk,
    Helm4,
    /// Those of Flux, Argo CD and Cilium.
    PlatformCrds,
    /// The library by which Flux decides whether a resource is ready.
    Kstatus,
    Crane,
    Cosign,
    ExternalEtcd,
    PrometheusServer,
    /// What the commands in the manual use.
    ShellTools,
}

impl Program {
    /// Says why a release for these architectures must do without the program on this machine.
    pub(super) fn obstacle(self, architectures: &[Architecture]) -> Option<&'static str> {
        match self {
            Self::OtherArchitecture if !architectures.contains(&OTHER_ARCHITECTURE) => {
                Some("the release has no programs for another architecture")
            }
            Self::OtherArchitecture if !packages::are_available(packages::QEMU) => Some("qemu-user is not installed"),
            Self::CargoInstalled if !ours::has_history() => Some("`cargo install --git` needs a whole clone"),
            _ => None,
        }
    }

    pub(super) fn build(self, cache: &Cache) -> Result<()> {
        let go = |parts: &[(&Release, Part)]| parts.iter().try_for_each(|(of, part)| of.build(cache, *part).map(drop));
        match self {
            Self::Daprd => go(&[(&V1_18, Part::Daprd)]).and_then(|()| samples::build(cache)).map(drop),
            Self::AllSidecars => go(&SIDECARS.map(|release| (release, Part::Daprd))),
            Self::HangingSidecar => go(&[(&V1_18_3, Part::Daprd)]),
            Self::Upstream117 => go(&[(&V1_17, Part::ControlPlane), (&V1_18_3, Part::Scheduler)]),
            Self::Upstream118 => go(&[(&V1_18_3, Part::ControlPlane), (&V1_18_3, Part::Scheduler)]),
            Self::Upstream119 => go(&[(&V1_19, Part::ControlPlane), (&V1_19, Part::Scheduler)]),
            Self::UpstreamsCases => {
                HELM.install(cache)?;
                go(&[(&V1_19, Part::Suites), (&V1_18_SQLITE, Part::Daprd)])
            }
            Self::PlacementHost => go(&[(&V1_19, Part::PlacementHost)]),
            Self::LastRelease => former::build(cache).map(drop),
            Self::CargoInstalled => ours::cargo_installed(cache).map(drop),
            Self::OtherArchitecture => {
                packages::ensure(packages::QEMU).and_then(|()| ours::build_release_for(OTHER_ARCHITECTURE)).map(drop)
            }
            Self::Cilium => cilium::images(&Registries::of_user()?).map(drop),
            Self::IgnoredTests => {
                packages::ensure(packages::BROWSER)?;
                go(&[(&V1_19, Part::Policy), (&V1_18_POLICY, Part::Policy)])?;
                Ok(fs::write(self.list()?, serde_json::to_vec(&test_programs::build(&[])?)?)?)
            }
            Self::Simulations => {
                Ok(fs::write(self.list()?, serde_json::to_vec(&test_programs::build_simulations()?)?)?)
            }
            Self::PolicyController => modules::kube_router(cache).map(drop),
            Self::SlowSync => bench::go_programs::build("slow-sync").map(drop),
            Self::Robustness => robustness::build(cache).map(drop),
            Self::ActorHosts => go(&robustness::SIDECARS),
            Self::ExternalAuthorities => {
                ApiArtifacts::install(cache)?;
                HELM.install(cache)?;
                modules::cert_manager(cache)?;
                backend_images::bao(cache).map(drop)
            }
            Self::PythonSdk => PythonApp::install(cache).map(drop),
            Self::Helm4 => HELM_4.install(cache).map(drop),
            Self::PlatformCrds => platforms::crds().map(drop),
            Self::Kstatus => modules::kstatus(cache).map(drop),
            Self::Crane => CRANE.install(cache).map(drop),
            Self::Cosign => COSIGN.install(cache).map(drop),
            Self::ExternalEtcd => ETCD.install(cache).map(drop),
            Self::PrometheusServer => PROMETHEUS.install(cache).map(drop),
            Self::ShellTools => packages::ensure(packages::DOCUMENTS),
        }
    }

    /// Does nothing for programs that run outside of the cluster, or that a test installs.
    pub(super) fn add_to(self, cluster: &Cluster) -> Result<()> {
        match self {
            Self::AllSidecars => {
                let registries = Registries::of_user()?;
                side_by_side(SIDECARS, |of| cluster.load(&sidecar(of, &registries)?, &nodes::ALL)).map(drop)
            }
            Self::Daprd => cluster.load(&sidecar(&V1_18, &Registries::of_user()?)?, &nodes::ALL).map(drop),
            Self::HangingSidecar => cluster.load(&sidecar(&V1_18_3, &Registries::of_user()?)?, &nodes::ALL).map(drop),
            Self::PolicyController => network_policies::enforce(cluster),
            _ => Ok(()),
        }
    }

    /// Whether this stands for test programs of other packages.
    pub(super) fn has_tests(self) -> bool {
        matches!(self, Self::IgnoredTests | Self::Simulations)
    }

    /// The file that tells the process of a test where cargo has put the test programs.
    fn list(self) -> Result<PathBuf> {
        Ok(ours::programs()?.join(format!("{self:?}.json")))
    }

    /// Returns the programs of [`Self::IgnoredTests`] or [`Self::Simulations`].
    pub fn test_programs(self) -> Result<Vec<TestProgram>> {
        Ok(serde_json::from_slice(&fs::read(self.list()?)?)?)
    }

    /// Returns one of [`Self::test_programs`].
    pub fn test_program(self, package: &str, target: &str) -> Result<TestProgram> {
        let found = self.test_programs()?.into_iter().find(|it| it.package == package && it.target == target);
        found.with_context(|| format!("{package} has no test program {target}"))
    }
}
