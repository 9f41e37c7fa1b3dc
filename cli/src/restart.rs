//! The command `restart`: finds the workloads whose sidecars are outdated, and restarts them one at a time.
//!
//! No progress is stored. A restarted workload is no longer outdated, so running the command again continues with the
//! remaining ones.

mod workloads;

use std::io;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::ConfigMap;
use rules::Inventory;
use rules::hazard::Hazard;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::core::facts::certificate::{self, RetiredRoots};
use crate::core::facts::pod::Pod;
use crate::core::facts::resource::Gap;
use crate::core::facts::role::Role;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::health::AppHealth;
use crate::core::output::words::{count, printable, some};
use crate::core::restart::plan::{Action, Entry, Facts, Plan};
use crate::core::restart::reloads::Reloads;
use crate::core::restart::rollout::{Outcome, Rollout};
use crate::core::restart::sidecar::Sidecar;
use crate::core::restart::target::{Name, Target};
use crate::health::Asked;
use crate::{args, control_plane, health, inventory};

/// Max number of workloads that are examined concurrently, each with a dry run of a new pod.
const CONCURRENT: usize = 8;
/// How often the status of a rollout is polled. A watch would not be enough, because the app's health changes without a
/// Kubernetes event.
const POLL: Duration = Duration::from_secs(1);
/// How often the app's health is evaluated during its rollout. That is rarer than the polling, because it reads the
/// whole namespace. Once the rollout is complete or overdue, the health is evaluated at every poll.
const JUDGE_EVERY: Duration = Duration::from_secs(10);

pub struct Restarts<'a> {
    pub cluster: &'a Cluster,
    /// The namespace whose workloads are restarted; `None` for all.
    pub scope: Option<&'a str>,
    pub args: &'a args::Restart,
    /// The timeout for the requests of each step.
    pub time: Duration,
}

fn say(line: &str) {
    eprintln!("{}", printable(line));
}

impl Restarts<'_> {
    /// The cluster with a fresh deadline for one step.
    fn step(&self) -> Cluster {
        self.cluster.within(self.time)
    }

    /// Fails if the injector is in the middle of its own rollout, because its replicas would then inject different
    /// sidecars. The check passes if its Deployment cannot be read, since many users lack that permission.
    async fn ensure_one_injector(&self) -> Result<()> {
        let (namespace, object) = (self.cluster.dapr_namespace().into(), Role::Injector.workload().into());
        let injector =
            workloads::controller(&self.step(), &Name { namespace, kind: "Deployment".into(), object }).await;
        let is_updated = injector.ok().flatten().is_none_or(|injector| injector.is_updated);
        ensure!(is_updated, "the injector's own rollout is not finished, so a new pod may get the former sidecar");
        Ok(())
    }

    async fn facts(&self, scope: Option<&str>) -> (Facts, Vec<Gap>) {
        let mut objects = Inventory::default();
        let mut gaps = inventory::read(&self.step(), &mut objects, &[scope]).await;
        gaps.retain(Gap::is_of_dapr);
        let bundle = control_plane::published(&self.step()).await.unwrap_or_else(|reason| {
            gaps.push(Gap { plural: "sentry's roots", reason });
            ConfigMap::default()
        });
        let (published, retired) = (certificate::published(&bundle), RetiredRoots::of(&bundle));
        (Facts { published, retired, reloads: Reloads::of(&objects), now: Timestamp::now() }, gaps)
    }

    /// Finds out by a dry run which sidecar the injector would give a new pod of the workload. The error says why a
    /// restart would not bring a current sidecar.
    async fn given(&self, target: &Target, facts: &Facts) -> Result<Sidecar, String> {
        if let Some(hazard @ Hazard::NotInjected) = target.hazard() {
            return Err(hazard.to_string());
        }
        Sidecar::given(&workloads::preview(&self.step(), target).await, &facts.published, &facts.retired)
    }

    async fn entry(&self, mut target: Target, facts: &Facts) -> Result<Option<Entry>> {
        target.controller = match workloads::controller(&self.step(), &target.name).await {
            Err(Unseen::Absent) => return Ok(None),
            found => found.with_context(|| format!("cannot read the {}", target.name))?,
        };
        Ok(Entry::of(&target, &self.given(&target, facts).await, facts))
    }

    pub async fn plan(&self) -> Result<Plan> {
        self.ensure_one_injector().await?;
        let listed = workloads::targets(&self.step(), self.scope, self.args.selector.as_deref()).await;
        let mut targets = listed.context("cannot list the pods and their ReplicaSets")?;
        let missed = targets
            .iter()
            .flat_map(|target| &target.pods)
            .filter_map(Pod::of_app)
            .filter(|pod| pod.container.is_none());
        if let Some(names) = Some(some(missed.map(|pod| pod.path()))).filter(|names| !names.is_empty()) {
            say(&format!("note: there is no sidecar in {names}; `kubectl dapr apps` tells why"));
        }
        targets.retain(|target| target.sidecars().next().is_some());
        if let Some(app_id) = &self.args.app {
            targets.retain(|target| target.app_ids().contains(app_id.as_str()));
            ensure!(!targets.is_empty(), "no pod of {app_id} has a sidecar; `kubectl dapr apps` lists the apps");
        }
        let (facts, gaps) = self.facts(self.scope).await;
        let entries = futures::stream::iter(targets).map(|target| self.entry(target, &facts)).buffered(CONCURRENT);
        let entries: Vec<Option<Entry>> = entries.try_collect().await?;
        Ok(Plan::new(entries.into_iter().flatten().collect(), self.args.limit.unwrap_or(usize::MAX), gaps))
    }

    /// Asks for confirmation unless `--yes` is given, and restarts the workloads in order. Stops at the first failure.
    /// Returns whether all restarts have succeeded.
    pub async fn carry_out(&self, entries: &[&Entry]) -> Result<bool> {
        if !self.args.yes {
            eprint!("Restart {}, one at a time? [y/N] ", count(entries.len(), "workload"));
            let answer = io::stdin().lines().next().transpose()?.unwrap_or_default();
            let is_confirmed = ["y", "yes"].contains(&answer.trim().to_lowercase().as_str());
            ensure!(is_confirmed, "nothing was restarted; answer y, or add --yes");
        }
        for (at, entry) in entries.iter().enumerate() {
            say(&format!("{} of {}: {}", at + 1, entries.len(), entry.name));
            if let Outcome::Failed { cause, fix } = Box::pin(self.restart(entry)).await? {
                say(&format!("  failed: {cause}"));
                say(&format!("  fix: {fix}"));
                if at + 1 < entries.len() {
                    let rest = count(entries.len() - at - 1, "more workload");
                    say(&format!("Stopped before {rest}. Remove the cause, and run the command again to continue."));
                }
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Restarts one workload, and waits for the outcome. It first checks again whether the restart is needed and safe,
    /// because the confirmation and the earlier restarts may have taken hours.
    async fn restart(&self, planned: &Entry) -> Result<Outcome> {
        let name = &planned.name;
        self.ensure_one_injector().await?;
        let target = match workloads::target(&self.step(), name).await {
            Err(Unseen::Absent) => Target { name: name.clone(), pods: Vec::new(), controller: None },
            found => found.with_context(|| format!("cannot read the {name}"))?,
        };
        let (facts, _) = self.facts(Some(&name.namespace)).await;
        let given = self.given(&target, &facts).await;
        let entry = Entry::of(&target, &given, &facts);
        let given = match (entry.as_ref().map(|entry| entry.action), given) {
            (Some(Action::Restart), Ok(given)) => given,
            _ if target.controller.is_none() => {
                say("  skipped: it was deleted");
                return Ok(Outcome::Done);
            }
            (Some(Action::Blocked), Err(cause)) => {
                return Ok(Outcome::Failed { cause, fix: "`kubectl dapr check` tests the injector".into() });
            }
            _ => {
                let why = entry.and_then(|entry| entry.reason);
                say(&format!("  skipped: {}", why.as_deref().unwrap_or("it has no outdated sidecar any more")));
                return Ok(Outcome::Done);
            }
        };
        let before = self.health(planned).await;
        workloads::restart(&self.step(), name).await.with_context(|| format!("cannot restart the {name}"))?;
        let patience = SignedDuration::try_from(self.args.wait)?;
        let rollout = Rollout::new(&target, &before, given, patience, Timestamp::now());
        self.follow(planned, rollout).await.with_context(|| format!("cannot follow the restart of the {name}"))
    }

    /// Evaluates the health of the apps that a workload runs.
    async fn health(&self, entry: &Entry) -> Vec<AppHealth> {
        let (cluster, scope) = (self.step(), Some(entry.name.namespace.as_str()));
        let asked = if let [app_id] = entry.app_ids.as_slice() { Asked::About(app_id) } else { Asked::All };
        let survey = inventory::survey(&cluster.within_part(0.5), scope).await;
        let mut apps = health::apps(&cluster, &survey, scope, asked).await.apps;
        apps.retain(|app| entry.app_ids.contains(&app.app_id));
        apps
    }

    /// Polls the rollout until it has succeeded or failed. Requests that fail are retried until the rollout has made no
    /// progress for the time of `--wait`, unless they are forbidden.
    async fn follow(&self, entry: &Entry, mut rollout: Rollout) -> Seen<Outcome> {
        let mut judged = Instant::now();
        loop {
            sleep(POLL).await;
            let controller = workloads::controller(&self.step(), &entry.name).await.ok().flatten();
            let is_finished = controller.is_some_and(|it| it.is_updated && it.is_available);
            if !is_finished && judged.elapsed() < JUDGE_EVERY && !rollout.is_overdue(Timestamp::now()) {
                continue;
            }
            judged = Instant::now();
            let target = match workloads::target(&self.step(), &entry.name).await {
                Err(Unseen::Late | Unseen::Failed(_)) if !rollout.is_overdue(Timestamp::now()) => continue,
                Err(Unseen::Absent) => {
                    say("  it was deleted meanwhile");
                    return Ok(Outcome::Done);
                }
                found => found?,
            };
            let apps = self.health(entry).await;
            match rollout.look(&target, &apps, Timestamp::now()) {
                Outcome::Waiting => {}
                Outcome::Done => {
                    let worst = apps.iter().map(|app| app.health).min().map(|health| health.cell().text);
                    say(&format!("  restarted; health: {}", worst.as_deref().unwrap_or("not known")));
                    return Ok(Outcome::Done);
                }
                failed @ Outcome::Failed { .. } => return Ok(failed),
            }
        }
    }
}
