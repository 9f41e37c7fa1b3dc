//! The two steps around a Helm upgrade or rollback: `prepare` before it, and `finish` after it. The chart's hooks run
//! them as `operator upgrade`, and users as `kubectl dapr upgrade`. `docs/upgrade.md` describes them for users.
//!
//! Sidecars may find placement by the addresses of its pods. DNS caches return a deleted pod for up to 30 s, and a
//! sidecar that dials it waits 20 s for a timeout. So `prepare` *holds* the StatefulSet, which keeps Kubernetes from
//! replacing its pods. `finish` *diverts* placement's Services away from the old pods, and replaces these when DNS no
//! longer returns them. The steps also apply the CRDs and replace the scheduler's pods. Either step can be repeated
//! after an interruption.
//!
//! Holding, diverting and deleting pods only shorten the wait of actors and jobs. So if the cluster refuses one of
//! these, the step warns and goes on, and Kubernetes replaces the pods as it does without hooks. Other errors fail the
//! step, for example if it cannot apply the CRDs, undo its own changes, or see the new pods become ready.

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
use self::requests::{POLL_EVERY, persist, unless_refused, wait_until};
pub use self::rollout::REVISION;
use self::rollout::{Next, Rollout};
use self::stateful_set::Set;

pub const SCHEDULER: &str = "dapr-scheduler-server";
/// Label by which placement's Services select the scheduler's pods when those place actors. Pods of upstream's
/// scheduler do not have it.
const SERVES_PLACEMENT: &str = "dapr.io/serves-placement";
/// Time until DNS stops returning a pod that has left its Service: 30 s of caching, plus the time that the change needs
/// to reach the DNS server.
const DNS_EXPIRY: Duration = Duration::from_secs(33);
const TIMEOUT: Duration = Duration::from_mins(10);
/// Timeout for restoring the Services at the end of `finish`. It fits into the termination grace period of the hook's
/// pod.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(25);
/// Time that kube-proxy needs to apply a change of a Service.
const PROXY_DELAY: Duration = Duration::from_secs(3);
/// Warning for a refused change of placement's addresses.
const STALE_ADDRESSES: &str = "sidecars may wait up to a minute for placement's new addresses";
/// Warning for a refused change of a StatefulSet, or a refused deletion of its pod.
const LEFT_TO_KUBERNETES: &str = "Kubernetes replaces the pods itself, so actors and jobs may wait longer";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Step {
    /// Before the change: keep the running pods.
    Prepare,
    /// After the change, even a failed one: replace the pods.
    Finish,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Change {
    /// Placement needs neither step.
    Keep,
    /// Placement is installed, or its pods are replaced.
    Replace,
    /// Placement is removed, and the scheduler places actors.
    Remove,
}

/// What the two steps have to do for one upgrade or rollback.
#[derive(Debug)]
pub struct Plan {
    /// What the upgrade does to the placement service.
    pub placement: Change,
    /// Whether the steps replace the scheduler's pods, instead of a rolling update: one first, then the others
    /// together.
    pub scheduler: bool,
    /// Folder with CRDs as JSON files, which `prepare` applies.
    pub crds: Option<PathBuf>,
}

/// The objects of one Helm release that the two steps change.
pub struct Release {
    /// How long to wait until DNS caches have dropped a pod that has left its Service.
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

    /// Derives a plan from the StatefulSets in the cluster. For `prepare`, the plan is to hold placement, or the
    /// scheduler if there is no placement. For `finish`, it is to complete whatever an earlier `prepare` has begun.
    /// Fails if the user may not change the StatefulSet, because `prepare` would then do nothing.
    pub async fn plan(&self, step: Step) -> Result<Plan> {
        let (has_placement, has_scheduler) = (self.placement.exists().await?, self.scheduler.exists().await?);
        ensure!(has_placement || has_scheduler, "there is no StatefulSet {PLACEMENT} or {SCHEDULER}");
        if step == Step::Prepare {
            (if has_placement { &self.placement } else { &self.scheduler }).ensure_changeable().await?;
        }
        let placement = match step {
            _ if !has_placement => Change::Keep,
            Step::Finish if self.placement.is_kept().await? => Change::Remove,
            Step::Prepare | Step::Finish => Change::Replace,
        };
        Ok(Plan { placement, scheduler: has_scheduler && (step == Step::Finish || !has_placement), crds: None })
    }

    /// Runs one step, and retries it after transient API errors. Fails after ten minutes, or when `stop` completes.
    /// `finish` then still tries to restore placement's Services before it returns.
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
        // Restore the Services even after a failure or an abandoned upgrade, because diverted Services would not select
        // later pods.
        outcome.and(persist(RESTORE_TIMEOUT, async || self.addresses.restore().await).await)
    }

    async fn prepare(&self, plan: &Plan) -> Result<()> {
        if let Some(folder) = &plan.crds {
            definitions::apply(&self.client, folder).await?;
        }
        if plan.scheduler {
            unless_refused(LEFT_TO_KUBERNETES, self.scheduler.hold()).await?;
        }
        match plan.placement {
            Change::Keep => return Ok(()),
            Change::Remove => unless_refused(STALE_ADDRESSES, self.placement.keep()).await?,
            Change::Replace if self.placement.exists().await? => {
                unless_refused(LEFT_TO_KUBERNETES, self.placement.hold()).await?
            }
            Change::Replace => unless_refused(STALE_ADDRESSES, self.expect_placement()).await?,
        };
        Ok(())
    }

    async fn finish(&self, plan: &Plan) -> Result<()> {
        // An earlier run that was killed may have left the Services selecting a pod revision that is no longer wanted.
        if plan.placement == Change::Replace
            && self.placement.is_held().await?
            && self.addresses.select_other_than(&self.placement.rollout().await?.revision).await?
        {
            self.addresses.restore().await?;
        }
        if plan.placement == Change::Remove && self.placement.exists().await? {
            // Until a scheduler that serves placement is ready, the name of placement would not resolve, and DNS would
            // cache that negative answer too.
            unless_refused(STALE_ADDRESSES, self.addresses.add_stable()).await?;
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
                // Helm changed the Services before this command started, so the DNS expiry can count from that start.
                sleep_until(started + self.dns_expiry).await;
                self.remove_placement().await
            }
        }
    }

    /// Waits until sentry is rolled out. New pods need a certificate from it, and Helm waits for it only with `--wait`.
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

    /// Prepares DNS for a placement StatefulSet that the upgrade will create.
    ///
    /// Adds the ClusterIP to the name of the headless Service. Otherwise that name would not resolve until the first
    /// pod has an address, and DNS would cache the negative answer. If scheduler pods serve placement under that name,
    /// takes them out of DNS and waits for the caches, because the upgrade replaces them.
    async fn expect_placement(&self) -> Result<()> {
        self.addresses.add_stable().await?;
        if self.scheduler.has_pods_with(SERVES_PLACEMENT).await? {
            self.addresses.take_all_out_of_dns().await?;
            println!("waiting {:?} until placement's DNS name no longer resolves to scheduler pods", self.dns_expiry);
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
                    unless_refused(STALE_ADDRESSES, self.divert(&rollout)).await?;
                    if !unless_refused(LEFT_TO_KUBERNETES, self.placement.replace_together(&rollout)).await? {
                        break;
                    }
                    diverted_to = Some(rollout.revision);
                }
            }
            sleep(POLL_EVERY).await;
        }
        self.placement.release().await
    }

    /// Takes the outdated pods out of placement's Services, and waits until DNS and kube-proxy have followed. Returns
    /// early if the pod template changes meanwhile.
    async fn divert(&self, rollout: &Rollout) -> Result<()> {
        self.addresses.add_stable().await?;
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

    /// Replaces one pod of the scheduler, and the others once it is ready. If the new pod cannot migrate the existing
    /// jobs it does not start, and the old pods keep serving.
    async fn replace_scheduler(&self) -> Result<()> {
        while self.scheduler.is_held().await? {
            let rollout = self.scheduler.rollout().await?;
            let stays_held = match rollout.one_first() {
                Next::Done => false,
                Next::Wait => {
                    self.scheduler.tell_wait();
                    true
                }
                Next::One(pod) => unless_refused(LEFT_TO_KUBERNETES, self.scheduler.replace_one(pod)).await?,
                Next::Rest => unless_refused(LEFT_TO_KUBERNETES, self.scheduler.replace_together(&rollout)).await?,
            };
            if !stays_held {
                return self.scheduler.release().await;
            }
            sleep(POLL_EVERY).await;
        }
        Ok(())
    }
}
