//! Pods that host actors with the placement client of daprd 1.19, in place of a sidecar. Each calls all actors all the
//! time, and reports when they were active on it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bench::actors::turns::{Turn, overlaps};
use cluster::access::{Access, Port};
use cluster::wait_for;
use programs::cache::Cache;
use programs::upstream::{PLACEMENT_HOST_IMAGE, placement_host_image};
use serde::Deserialize;

use crate::trial::{App, Trial};

const APP: &str = "placement-host";
const PUBLIC_PORT: u16 = 3501;
/// So many that each of a few hosts owns some.
const ACTORS: usize = 120;
const SETTLED: Duration = Duration::from_mins(2);

#[derive(Clone)]
pub struct PlacementHosts {
    access: Access,
    pub namespace: &'static str,
    pods: Vec<String>,
}

/// See `report` in `e2e/modules/upstream-1.19/actors/placement-host/journal.go`. Times are in microseconds.
#[derive(Debug, Clone, Deserialize)]
pub struct Report {
    pub address: String,
    pub ready: bool,
    /// `placement` or `scheduler`.
    pub protocol: String,
    pub halts: Vec<i64>,
    pub owners: BTreeMap<String, String>,
    pub activations: Vec<Activation>,
    pub longest_wait: u64,
    pub reminders: u64,
    pub stray_reminders: u64,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Activation {
    pub actor: String,
    pub from: i64,
    pub until: Option<i64>,
    pub timer_deleted: Option<i64>,
}

impl PlacementHosts {
    /// Builds and starts the hosts, and waits until their pods are ready.
    pub async fn start(trial: &Trial, replicas: usize) -> Result<Self> {
        trial.cluster.load_image(&placement_host_image(&Cache::of_user()?)?)?;
        let app = App::new(APP).measuring().replicas(replicas).annotated("dapr.io/sidecar-image", PLACEMENT_HOST_IMAGE);
        let sidecars = trial.deploy(&app.annotated("dapr.io/env", &format!("ACTORS={ACTORS}"))).await?;
        let pods = sidecars.into_iter().map(|sidecar| sidecar.pod).collect();
        Ok(Self { access: trial.access.clone(), namespace: trial.namespace, pods })
    }

    fn port<'a>(&'a self, pod: &'a str) -> Port<'a> {
        Port { namespace: self.namespace, pod, number: PUBLIC_PORT }
    }

    /// The hosts are always in the same order.
    pub async fn reports(&self) -> Result<Vec<Report>> {
        let mut reports = Vec::new();
        for pod in &self.pods {
            let report = self.access.ask_json(self.port(pod), "GET", "/report", None).await?;
            reports.push(serde_json::from_value(report).with_context(|| format!("read the report of {pod}"))?);
        }
        Ok(reports)
    }

    /// Waits until the hosts agree on the owners, all are among them, and each actor is active on its owner only.
    pub async fn settled(&self) -> Result<Vec<Report>> {
        wait_for(&format!("the hosts in {} have settled", self.namespace), SETTLED, async || {
            let reports = self.reports().await?;
            reports.iter().try_for_each(|report| report.is_settled(&reports))?;
            Ok(Some(reports))
        })
        .await
    }

    /// Gives each actor a reminder that is due at once, and then every 10 s.
    pub async fn schedule_reminders(&self) -> Result<()> {
        let answer = self.access.ask(self.port(&self.pods[0]), "POST", "/reminders", None).await?;
        ensure!(answer.status == 200, "{}", answer.body);
        Ok(())
    }

    /// Fails if an actor was ever active on two hosts at once.
    pub async fn had_single_owners(&self) -> Result<()> {
        let reports = self.settled().await?;
        let turns: Vec<Turn> = reports.iter().flat_map(Report::turns).collect();
        match overlaps(&turns).as_slice() {
            [] => Ok(()),
            all @ [first, ..] => bail!("{} times an actor in {} had two owners; {first}", all.len(), self.namespace),
        }
    }

    /// The longest time in which a host could place no actor, since it first could.
    pub async fn longest_wait(&self) -> Result<Duration> {
        Ok(self.waits().await?.pop().unwrap_or_default())
    }

    /// Half of the hosts never waited longer than this.
    pub async fn median_wait(&self) -> Result<Duration> {
        let waits = self.waits().await?;
        waits.get(waits.len().saturating_sub(1) / 2).copied().context("there are no hosts")
    }

    async fn waits(&self) -> Result<Vec<Duration>> {
        let mut waits: Vec<_> = self.settled().await?.iter().map(|r| Duration::from_micros(r.longest_wait)).collect();
        waits.sort_unstable();
        Ok(waits)
    }
}

impl Report {
    fn is_settled(&self, all: &[Self]) -> Result<()> {
        let Self { address, owners, .. } = self;
        ensure!(self.ready && owners.len() == ACTORS, "{address} has no table");
        ensure!(*owners == all[0].owners, "{address} and {} disagree", all[0].address);
        let hosts: BTreeSet<_> = owners.values().collect();
        ensure!(hosts == all.iter().map(|host| &host.address).collect(), "the owners are {hosts:?}");
        let owned: BTreeSet<_> = owners.iter().filter(|(_, owner)| *owner == address).map(|(actor, _)| actor).collect();
        let active: BTreeSet<_> = self.activations.iter().filter(|a| a.until.is_none()).map(|a| &a.actor).collect();
        ensure!(owned == active, "{address} owns {owned:?}, but {active:?} are active there");
        Ok(())
    }

    /// The activations, each as one long turn.
    fn turns(&self) -> impl Iterator<Item = Turn> {
        self.activations.iter().map(|activation| Turn {
            id: String::new(),
            actor: activation.actor.clone(),
            host: self.address.clone(),
            begin: activation.from * 1_000,
            end: activation.until.map_or(i64::MAX, |until| until * 1_000),
            cut: None,
        })
    }
}
