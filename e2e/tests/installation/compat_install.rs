//! `make install` installs on kind, upgrades from a registry, and leaves alone what it must not change.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, RELEASE, sidecar_values};
use e2e::compat::terminal::Terminal;
use e2e::compat::{registry, values_file};
use e2e::traffic::jobs::JobApp;
use e2e::trial::{Trial, with_namespace};
use programs::command::output;
use programs::conda::CRANE;
use programs::ours;
use serde_json::json;
use testkit::free_port;
use tokio::task::JoinSet;

use super::compat_release::{images_of_the_control_plane, open_to_nodes, tool};

e2e::tests! {
    EMPTY_CLUSTER.with(&[Crane]).about(&[Plugin]) => [make_install_installs_upgrades_and_refuses],
}

struct User<'a> {
    trial: &'a Trial,
    terminal: Terminal,
}

impl User<'_> {
    fn install(&self, more: &[&str]) -> Result<String> {
        let context = format!("CONTEXT={}", self.trial.cluster.kubectl(&["config", "current-context"])?.trim());
        let programs = format!("PROGRAMS={}", ours::programs()?.display());
        let backups = format!("BACKUPS={}", self.terminal.folder().display());
        self.terminal.make(&[&["install", &context, &programs, &backups], more].concat())
    }

    fn helm(&self, question: &[&str]) -> Result<String> {
        output(self.trial.cluster.helm().args(question).args([RELEASE, "--namespace", SYSTEM]))
    }

    fn is_refused(&self, more: &[&str], words: &str) -> Result<()> {
        let before = self.helm(&["history"])?;
        let refusal = self.install(more).err().with_context(|| format!("{more:?} is not refused for: {words}"))?;
        ensure!(format!("{refusal:#}").contains(words) && self.helm(&["history"])? == before, "{refusal:#}");
        Ok(())
    }

    fn runs_pinned_images_of(&self, registry: &str) -> Result<()> {
        let images = images_of_the_control_plane(&self.trial.cluster)?;
        let is_its = |image: &&String| image.starts_with(registry) && image.contains("@sha256:");
        ensure!(images.iter().filter(is_its).count() == ours::CONTROL_PLANE.len(), "{images:?}");
        Ok(())
    }
}

async fn make_install_installs_upgrades_and_refuses() -> Result<()> {
    with_namespace("make-install", async |trial| {
        let (cluster, user) = (&trial.cluster, User { trial, terminal: Terminal::of(&trial.cluster)? });
        let (own, sidecar) = (values_file(&json!({ "global": { "logAsJson": true } }))?, sidecar_values());
        let sidecar = sidecar.context("the cluster has no nodes")?;
        user.install(&[&format!("VALUES={} {}", sidecar.display(), own.path().display())])?;
        user.runs_pinned_images_of("localhost/dapr/")?;
        trial.wait_for_injection().await?;
        let jobs = JobApp::start(trial).await?;

        let (port, mut forwarding) = (free_port(), JoinSet::new());
        let (_running, host) = (registry::start(port)?, format!("127.0.0.1:{port}"));
        cluster.nodes()?.mirror(&host, open_to_nodes(cluster, port, &mut forwarding).await?)?;
        let registry = format!("REGISTRY={host}/dapr");
        user.install(&[&registry])?;
        user.runs_pinned_images_of(&host)?;
        jobs.keeps_its_jobs().await?;
        ensure!(user.helm(&["get", "values"])?.contains("logAsJson: true"), "the values were not kept");
        let backups = fs::read_dir(user.terminal.folder())?.collect::<Result<Vec<_>, _>>()?;
        ensure!(matches!(&backups[..], [one] if one.path().join("ca.json").exists()), "the backups are {backups:?}");
        let tags = output(Command::new(tool(&CRANE, "crane")?).args(["ls", &format!("{host}/dapr/sentry")]))?;
        ensure!(tags.starts_with("build-") && tags.lines().count() == 1, "the tags are {tags}");

        user.is_refused(&["CONTEXT="], "the contexts of your kubeconfig")?;
        let tag = values_file(&json!({ "global": { "controlPlane": { "tag": "old" } } }))?;
        user.is_refused(&[&registry, &format!("VALUES={}", tag.path().display())], "instead of the one that is built")?;
        let labels =
            cluster.kubectl(&["get", "secrets", "--namespace", SYSTEM, "--selector=owner=helm", "--show-labels"])?;
        ensure!(labels.contains("daprcp-commit="), "the release does not name its commit: {labels}");
        let release = ["label", "secrets", "--namespace", SYSTEM, "--selector=owner=helm", "--overwrite"];
        cluster.kubectl(&[&release[..], &["daprcp-commit=0123456789ab"]].concat())?;
        user.is_refused(&[], "which these sources do not include")?;
        cluster.kubectl(&["label", "deployments", "--all", "-n", SYSTEM, "helm.toolkit.fluxcd.io/name=dapr"])?;
        user.is_refused(&[], "Flux owns")
    })
    .await
}
