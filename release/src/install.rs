//! `make install`: builds the control plane for one cluster, and installs or upgrades it there.

mod cluster;
mod findings;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use clap::Args;
use provision::cache::Cache;
use provision::conda::CRANE;
use provision::progress::say;
use serde_json::Value;

use self::cluster::{Cluster, is_in_history};
use self::findings::{Nodes, Release};
use crate::architecture::Architecture;
use crate::compile::{commit, compile_in};
use crate::dist::{Dist, archive_of};
use crate::registry::Registry;
use crate::{CONTROL_PLANE, chart, plugin, publish};

/// Optimised like a release, but without link-time optimisation, which would double the time.
const PROFILE: &str = "cluster";
/// The tag of the images on the nodes of kind. The version as a tag could replace the image of a release.
const LOADED_TAG: &str = "unreleased";

/// Build the control plane for a cluster, and install or upgrade it there.
#[derive(Debug, Args)]
pub struct Install {
    /// The context of the kubeconfig that names the cluster.
    #[arg(long, default_value = "")]
    pub context: String,
    /// Registry and path to which the images are pushed. A cluster of kind needs none.
    #[arg(long, default_value = Registry::DEFAULT)]
    pub registry: Registry,
    /// Files with Helm values, which are added to those of an installed release.
    #[arg(long, value_name = "FILE")]
    pub values: Vec<PathBuf>,
    /// The namespace of a new installation.
    #[arg(long, default_value = chart::NAMESPACE)]
    pub namespace: String,
    /// The directory in which the backup before an upgrade gets its own directory. Without it, none is made.
    #[arg(long, value_name = "FOLDER")]
    pub backups: Option<PathBuf>,
    /// The revision of this version, as in `make release`.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(..100))]
    pub revision: Option<u32>,
    /// A folder with the services and the plugin for this machine's architecture, in place of a new build.
    #[arg(long, value_name = "FOLDER")]
    pub programs: Option<PathBuf>,
}

/// A release that the chart may replace, with its workloads and the objects that it would get.
struct Examined {
    release: Release,
    running: Vec<Value>,
    rendered: Vec<Value>,
}

impl Install {
    /// Builds the images, and installs or upgrades the chart. The build takes long, so the cluster, its release and the
    /// values are also checked before it.
    pub fn run(&self) -> Result<()> {
        let cluster = Cluster::of(&self.context)?;
        let nodes = Nodes::of(&cluster.nodes()?)?;
        let kind = nodes.kind.as_ref().filter(|_| self.registry.is_nowhere());
        ensure!(
            kind.is_some() || !self.registry.is_nowhere(),
            "{} is no cluster of kind, so its nodes need a registry: add REGISTRY=registry.example.com/dapr",
            self.context
        );
        kind.map(|_| cluster::kind_program()).transpose()?;
        let scratch = tempfile::tempdir()?;
        let dist = Dist { revision: self.revision, ..Dist::of(self.registry.clone(), scratch.path().into()) };
        let placeholders = CONTROL_PLANE.map(|service| (service, format!("sha256:{:064}", 0))).into();
        let Examined { release, .. } = self.examine(&cluster, &dist, &placeholders)?;

        let plugin = self.build(&[plugin::PACKAGE], Architecture::HOST)?.join("kubectl-dapr");
        cluster.run_plugin(&plugin, &release, &["check", "--pre"]).context("nothing was changed")?;
        let built = nodes.architectures.iter().map(|it| Ok((*it, self.build(&CONTROL_PLANE, *it)?)));
        let digests = dist.write_images(&built.collect::<Result<Vec<_>>>()?, LOADED_TAG, &dist.folder)?;
        for (service, digest) in &digests {
            let archive = dist.folder.join(archive_of(service));
            kind.map_or_else(|| self.push(&archive, service, digest), |kind| cluster::load(kind, &archive))?;
        }

        // Somebody may have changed the release or its values during the build.
        let Examined { release, running, rendered } = self.examine(&cluster, &dist, &digests)?;
        findings::ensure_same_replicas(&running, &rendered)?;
        let dapr = |arguments: &[&str]| cluster.run_plugin(&plugin, &release, arguments);
        if let Some(backups) = self.backups.as_ref().filter(|_| release.was_deployed()) {
            std::fs::create_dir_all(backups).with_context(|| format!("create {}", backups.display()))?;
            let folder = backups.join(format!("before-upgrade-{}", UNIX_EPOCH.elapsed()?.as_secs()));
            dapr(&["backup", &folder.to_string_lossy()])
                .context("nothing was upgraded; to upgrade without a backup, add BACKUPS=")?;
        }
        cluster.upgrade(&release, &dist.folder.join(dist.chart_package()), &self.values, commit())?;
        say(format!("installed; to use `kubectl dapr`, copy {} to a directory in your PATH", plugin.display()));
        dapr(&["check"])
    }

    /// Packages the chart with these digests, and reads the cluster's release. Fails if the chart must not replace it.
    fn examine(&self, cluster: &Cluster, dist: &Dist, digests: &BTreeMap<&str, String>) -> Result<Examined> {
        let running = cluster.workloads()?;
        let mut release = Release::of(&running, &self.namespace)?;
        release.history = cluster.history(&release)?;
        release.ensure_upgradable(&dist.rising_version(), is_in_history)?;
        chart::write(dist, digests, &dist.folder)?;
        let rendered = cluster.render(&release, &dist.folder.join(dist.chart_package()), &self.values)?;
        findings::ensure_own_images(&rendered, &self.registry, digests)?;
        Ok(Examined { release, running, rendered })
    }

    /// Returns the folder with the programs of these packages.
    fn build(&self, packages: &[&str], architecture: Architecture) -> Result<PathBuf> {
        self.programs.clone().map_or_else(|| compile_in(PROFILE, packages, architecture), Ok)
    }

    /// Pushes a service's image with a tag that no other image has, because some registries delete untagged images.
    fn push(&self, archive: &Path, service: &str, digest: &str) -> Result<()> {
        let crane = CRANE.install(&Cache::of_user()?)?.join("crane");
        let short = digest.trim_start_matches("sha256:");
        publish::push(&crane, archive, &format!("{}/{service}:build-{short:.16}", self.registry))
    }
}
