//! The steps before and after a change of the Helm release. The chart runs them as `operator upgrade`, and people as
//! `kubectl dapr upgrade`. `docs/upgrade.md` is for users.
//!
//! Sidecars find placement by the addresses of its pods. DNS names a deleted pod for up to 30 s, and a sidecar waits 20 s
//! there. So `prepare` keeps Kubernetes from replacing the pods, and `finish` replaces them when DNS no longer names
//! them. Either can be repeated after an interruption.

#![allow(missing_docs, reason = "only these two commands use this library")]

mod addresses;
mod definitions;
pub mod leftovers;
mod requests;
mod rollout;
mod stateful_set;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::ValueEnum;
use k8s_openapi::api::apps::v1::Deployment;
use kube::{Api, Client};
use tokio::time::{Instant, sleep, sleep_until};

use self::addresses::Addresses;
pub use self::requests::PLACEMENT;
use self::requests::{POLL_EVERY, persist, wait_until};
pub use self::rollout::REVISION;
use self::rollout::{Next, Rollout};
use self::stateful_set::Set;

pub const SCHEDULER: &str = "dapr-scheduler-server";
/// Label by which the Services of placement select pods of the scheduler. Upstream's scheduler does not get it.
const SERVES_PLACEMENT: &str = "dapr.io/serves-placement";
/// The 30 s for which clusters cache a name, and the time in which a change reaches their DNS.
const DNS_EXPIRY: Duration = Duration::from_secs(33);
const TIMEOUT: Duration = Duration::from_mins(10);
/// Within the grace period of the hook's pod.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(25);
/// The time in which kube-proxy follows a change of a Service.
const PROXY_DELAY: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Step {
    /// Before the change: keep the running pods.
    Prepare,
    /// After the change, also after one that failed: replace them.
    Finish,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Change {
    /// Nothing that needs these steps.
    Keep,
    /// Its pods are replaced, or it is created.
    Replace,
    /// The scheduler takes its place.
    Remove,
}

/// What a change of the release needs.
#[derive(Debug)]
pub struct Plan {
    pub placement: Change,
    /// Whether the pods of the scheduler are replaced together.
    pub scheduler: bool,
    /// Folder with CRDs in JSON.
    pub crds: Option<PathBuf>,
}

pub struct Release {
    pub dns_expiry: Duration,
    client: Client,
    placement: Set,
    scheduler: Set,
    addresses: Addresses,
    deployments: Api<Deployment>,
}

impl Release {
    pub fn new(client: &Client, namespace: &str) -> Self {
        Self {
            dns_expiry: DNS_EXPIRY,
            client: client.clone(),
            placement: Set::new(client, namespace, PLACEMENT),
            scheduler: Set::new(client, namespace, SCHEDULER),
            addresses: Addresses::new(client, namespace),
            deployments: Api::namespaced(client.clone(), namespace),
        }
    }

    /// Reads a plan from the cluster: `prepare` holds the service that places actors, and `finish` ends all that is held.
    pub async fn plan(&self, step: Step) -> Result<Plan> {
        let (has_placement, has_scheduler) = (self.placement.exists().await?, self.scheduler.exists().await?);
        ensure!(has_placement || has_scheduler, "there is no StatefulSet {PLACEMENT} or {SCHEDULER}");
        let placement = match step {
            _ if !has_placement => Change::Keep,
            Step::Finish if self.placement.is_kept().await? => Change::Remove,
            Step::Prepare | Step::Finish => Change::Replace,
        };
        Ok(Plan { placement, scheduler: has_scheduler && (step == Step::Finish || !has_placement), crds: None })
    }

    /// Ends with an error after ten minutes, or when `stop` does.
    pub async fn run(&self, step: Step, plan: &Plan, stop: impl Future<Output = ()>) -> Result<()> {
        let work = async || if step == Step::Prepare { self.prepare(plan).await } else { self.finish(plan).await };
        let outcome = tokio::select! {
            biased;
            () = stop => Err(anyhow!("interrupted; run the command again")),
            outcome = persist(TIMEOUT, work) => outcome,
        };
        if step == Step::Prepare {
            return outcome;
        }
        // Also after a failure or an abandoned change, because the diverted Services would not select later pods.
        outcome.and(persist(RESTORE_TIMEOUT, async || self.addresses.restore().await).await)
    }

    async fn prepare(&self, plan: &Plan) -> Result<()> {
        if let Some(folder) = &plan.crds {
            definitions::apply(&self.client, folder).await?;
        }
        if plan.scheduler {
            self.scheduler.hold().await?;
        }
        match plan.placement {
            Change::Keep => Ok(()),
            Change::Remove => self.placement.keep().await,
            Change::Replace if self.placement.exists().await? => self.placement.hold().await,
            Change::Replace => self.expect_placement().await,
        }
    }

    async fn finish(&self, plan: &Plan) -> Result<()> {
        // An attempt that was killed may have left the Services with a revision that is no longer wanted.
        if plan.placement == Change::Replace
            && self.placement.is_held().await?
            && self.addresses.select_other_than(&self.placement.rollout().await?.revision).await?
        {
            self.addresses.restore().await?;
        }
        if plan.placement == Change::Remove && self.placement.exists().await? {
            // Until a scheduler that serves placement is ready, DNS would deny the name, and that answer is cached too.
            self.addresses.add_stable().await?;
        }
        let started = Instant::now();
        self.wait_for_sentry().await?;
        if plan.scheduler {
            self.replace_scheduler().await?;
        }
        match plan.placement {
            Change::Keep => Ok(()),
            Change::Replace => self.replace_placement().await,
            Change::Remove => {
                self.scheduler.wait_for_rollout().await?;
                // Helm has changed the Services before this command started.
                sleep_until(started + self.dns_expiry).await;
                self.remove_placement().await
            }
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
            println!("waiting {:?} until DNS no longer gives the pods of the scheduler for placement", self.dns_expiry);
            sleep(self.dns_expiry).await;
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
                Next::Wait => self.placement.tell_wait(),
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
        println!("waiting {:?} until DNS no longer names the pods of placement", self.dns_expiry);
        let until = Instant::now() + self.dns_expiry.saturating_sub(PROXY_DELAY);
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
                Next::Wait => self.scheduler.tell_wait(),
                Next::One(pod) => self.scheduler.replace_one(pod).await?,
                Next::Rest => self.scheduler.replace_together(&rollout).await?,
            }
            sleep(POLL_EVERY).await;
        }
        Ok(())
    }
}
