//! The commands `operator upgrade prepare` and `operator upgrade finish`, which the chart runs before and after it
//! changes a release. `docs/upgrade.md` is for users.
//!
//! Sidecars find placement by the addresses of its pods. DNS names a deleted pod for up to 30 s, and a sidecar waits 20 s
//! there. So `prepare` keeps Kubernetes from replacing the pods, and `finish` replaces them when DNS no longer names
//! them. Either can be repeated after an interruption.

mod addresses;
mod definitions;
mod requests;
mod stateful_set;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use clap::{Parser, ValueEnum};
use k8s_openapi::api::apps::v1::Deployment;
use kube::{Api, Client};
use runtime::PROXY_DELAY;
use runtime::args::KubeArgs;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, sleep_until};

use self::addresses::Addresses;
use self::requests::{PLACEMENT, POLL_EVERY, wait_until};
use self::stateful_set::Set;
use crate::core::rollout::{Next, Rollout};

/// For the help of the service.
pub const HELP: &str =
    "`operator upgrade` runs the steps before and after an upgrade of the chart. It has its own --help.";

const SCHEDULER: &str = "dapr-scheduler-server";
/// Label by which the Services of placement select pods of the scheduler. Upstream's scheduler does not get it.
const SERVES_PLACEMENT: &str = "dapr.io/serves-placement";
/// The 30 s for which clusters cache a name, and the time in which a change reaches their DNS.
const DNS_EXPIRY: Duration = Duration::from_secs(33);
const LIMIT: Duration = Duration::from_mins(10);

/// Runs the steps before and after an upgrade or a rollback of the chart, so that actors wait only seconds.
#[derive(Debug, Parser)]
#[command(name = "operator upgrade")]
pub struct Command {
    step: Step,
    /// Namespace of the release.
    #[arg(long, value_name = "NAME", default_value = "dapr-system")]
    namespace: String,
    /// What the change does to placement's StatefulSet.
    #[arg(long, value_name = "CHANGE", default_value = "replace")]
    placement: Change,
    /// The change replaces upstream's scheduler by this control plane's, or the other way round.
    #[arg(long)]
    scheduler: bool,
    /// Folder with CRDs in JSON, which `prepare` applies.
    #[arg(long, value_name = "FOLDER")]
    crds: Option<PathBuf>,
    #[command(flatten)]
    kube: KubeArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Step {
    /// Before the change: keep the running pods.
    Prepare,
    /// After the change, also after one that failed: replace them.
    Finish,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Change {
    /// Nothing that needs these steps.
    Keep,
    /// Its pods are replaced, or it is created.
    Replace,
    /// The scheduler takes its place.
    Remove,
}

impl Command {
    /// The command, if the first argument of the process names it. Exits after `--help` and an invalid flag.
    pub fn of_process() -> Option<Self> {
        let mut line = std::env::args_os().skip(1).peekable();
        line.next_if(|first| first == "upgrade")?;
        Some(Self::parse_from(std::iter::once("operator upgrade".into()).chain(line)))
    }

    pub fn run(self) -> ExitCode {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let work = async { Box::pin(self.run_step(&runtime::kube_client(&self.kube, "upgrade").await?)).await };
        let outcome = runtime.context("start the runtime").and_then(|runtime| runtime.block_on(work));
        if let Err(error) = &outcome {
            eprintln!("error: {}", runtime::error_chain(error.as_ref()));
        }
        ExitCode::from(u8::from(outcome.is_err()))
    }

    async fn run_step(&self, client: &Client) -> Result<()> {
        let release = Release::new(client, &self.namespace);
        if self.step == Step::Prepare {
            return until_stopped(self.prepare(client, &release)).await;
        }
        let finished = until_stopped(self.finish(&release)).await;
        // Also after a failure or an abandoned change, because the diverted Services would not select later pods.
        finished.and(release.addresses.restore().await)
    }

    async fn prepare(&self, client: &Client, release: &Release) -> Result<()> {
        if let Some(folder) = &self.crds {
            definitions::apply(client, folder).await?;
        }
        if self.scheduler {
            release.scheduler.hold().await?;
        }
        match self.placement {
            Change::Keep => Ok(()),
            Change::Remove => release.placement.keep().await,
            Change::Replace if release.placement.exists().await? => release.placement.hold().await,
            Change::Replace => release.expect_placement().await,
        }
    }

    async fn finish(&self, release: &Release) -> Result<()> {
        if self.placement == Change::Remove && release.placement.exists().await? {
            // Until a scheduler that serves placement is ready, DNS would deny the name, and that answer is cached too.
            release.addresses.add_stable().await?;
        }
        let started = Instant::now();
        release.wait_for_sentry().await?;
        if self.scheduler {
            release.replace_scheduler().await?;
        }
        match self.placement {
            Change::Keep => Ok(()),
            Change::Replace => release.replace_placement().await,
            Change::Remove => {
                release.scheduler.wait_for_rollout().await?;
                // Helm has changed the Services before this command started.
                sleep_until(started + DNS_EXPIRY).await;
                release.remove_placement().await
            }
        }
    }
}

struct Release {
    placement: Set,
    scheduler: Set,
    addresses: Addresses,
    deployments: Api<Deployment>,
}

impl Release {
    fn new(client: &Client, namespace: &str) -> Self {
        Self {
            placement: Set::new(client, namespace, PLACEMENT),
            scheduler: Set::new(client, namespace, SCHEDULER),
            addresses: Addresses::new(client, namespace),
            deployments: Api::namespaced(client.clone(), namespace),
        }
    }

    /// New pods need a certificate, and Helm waits for sentry only with `--wait`.
    async fn wait_for_sentry(&self) -> Result<()> {
        wait_until("sentry is rolled out", async || {
            let sentry = self.deployments.get("dapr-sentry").await.context("read Deployment dapr-sentry")?;
            let status = sentry.status.unwrap_or_default();
            Ok(status.observed_generation >= sentry.metadata.generation
                && status.updated_replicas == status.replicas
                && status.available_replicas == status.replicas)
        })
        .await
    }

    /// Gives the name of placement the stable address. Without it DNS would deny the name until the first pod has an
    /// address, and that answer is cached too. Pods of the scheduler leave the name, because the change replaces them.
    async fn expect_placement(&self) -> Result<()> {
        if self.addresses.add_stable().await? && self.scheduler.has_pods_with(SERVES_PLACEMENT).await? {
            self.addresses.take_all_out_of_dns().await?;
            println!("waiting {DNS_EXPIRY:?} until DNS no longer gives the pods of the scheduler for placement");
            sleep(DNS_EXPIRY).await;
        }
        Ok(())
    }

    async fn remove_placement(&self) -> Result<()> {
        if !self.placement.exists().await? || self.scheduler.has_argument("--placement-enabled=true").await? {
            return self.placement.delete().await;
        }
        println!("{PLACEMENT} stays, because the scheduler does not place actors, as after a rollback");
        self.placement.leave_to_helm().await
    }

    async fn replace_placement(&self) -> Result<()> {
        let mut diverted_to = None;
        while self.placement.is_held().await? {
            let rollout = self.placement.rollout().await?;
            if diverted_to.take_if(|revision| *revision != rollout.revision).is_some() {
                println!("the template of {PLACEMENT} has changed meanwhile");
                self.addresses.restore().await?;
            }
            match rollout.all_together() {
                Next::Done => break,
                Next::Wait => {}
                Next::One(_) | Next::Rest => {
                    self.divert(&rollout).await?;
                    self.placement.replace_together(&rollout).await?;
                    diverted_to = Some(rollout.revision);
                }
            }
            sleep(POLL_EVERY).await;
        }
        self.placement.release().await
    }

    /// Takes the outdated pods out of the Services. Ends early if the template changes.
    async fn divert(&self, rollout: &Rollout) -> Result<()> {
        if !self.addresses.add_stable().await? {
            return Ok(());
        }
        self.addresses.take_out_of_dns(&rollout.revision).await?;
        println!("waiting {DNS_EXPIRY:?} until DNS no longer names the pods of placement");
        let until = Instant::now() + DNS_EXPIRY.saturating_sub(PROXY_DELAY);
        while Instant::now() < until {
            sleep(POLL_EVERY).await;
            if !self.placement.still_wants(rollout).await? {
                return Ok(());
            }
        }
        self.addresses.take_out_of_proxy(&rollout.revision).await?;
        sleep(PROXY_DELAY).await;
        Ok(())
    }

    /// One pod goes first: it does not start if it cannot take the jobs over, and the other two continue then.
    async fn replace_scheduler(&self) -> Result<()> {
        while self.scheduler.is_held().await? {
            let rollout = self.scheduler.rollout().await?;
            match rollout.one_first() {
                Next::Done => return self.scheduler.release().await,
                Next::Wait => {}
                Next::One(pod) => self.scheduler.replace_one(pod).await?,
                Next::Rest => self.scheduler.replace_together(&rollout).await?,
            }
            sleep(POLL_EVERY).await;
        }
        Ok(())
    }
}

async fn until_stopped(work: impl Future<Output = Result<()>>) -> Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        biased;
        _ = interrupt.recv() => Err(anyhow!("interrupted; run the command again")),
        _ = terminate.recv() => Err(anyhow!("terminated; run the command again")),
        () = sleep(LIMIT) => Err(anyhow!("not done after {LIMIT:?}; look at the pods, and run the command again")),
        outcome = work => outcome,
    }
}
