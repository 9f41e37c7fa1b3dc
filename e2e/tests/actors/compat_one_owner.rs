//! With the lease, no actor runs in two places while a replica of placement is silent. The pods have no sysctls.
//!
//! The hosts run on the control-plane node, which stays. Those with daprd 1.18 call their actors themselves and record
//! each turn. Those with the placement client of 1.19 record for how long each actor is active.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bench::actors::stage::{HOSTS, Load, Stage};
use bench::actors::turns::{Overlap, overlaps};
use cluster::control_plane::NAMESPACE;
use cluster::nodes::{CONTROL_PLANE, WORKERS};
use cluster::wait_for;
use e2e::compat::control_plane_is_rolled_out;
use e2e::compat::placement_hosts::PlacementHosts;
use e2e::compat::replicas::{self, PLACEMENT};
use e2e::traffic::timeline::now;
use e2e::trial::{Trial, holds_for, with_namespace};
use programs::progress::say;
use programs::upstream::V1_18;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::Instant;

e2e::tests! {
    NEW_INSTALLATION.values(with_the_lease).with(&[AllSidecars, PlacementHost]).timed() => [one_owner],
}

const TIMEOUT: Duration = Duration::from_mins(3);
const SUSPENDED: Duration = Duration::from_mins(2);
/// For so long a fault goes on after the actors have moved. A second owner would be seen several times meanwhile.
const AFTER_THE_MOVE: Duration = Duration::from_secs(12);
/// Within this time the operator names a stranded sidecar.
const NAMED: Duration = Duration::from_mins(1);
const REAL_HOSTS: usize = 4;

fn with_the_lease() -> Value {
    json!({
        "global": { "actors": { "lease": true } },
        "dapr_operator": { "restartStrandedSidecars": true },
        // Otherwise the kubelet would end the suspension.
        "dapr_placement": { "livenessProbe": { "failureThreshold": 100 } },
    })
}

/// A replica on a worker, and the hosts with daprd whose streams it carries.
struct Victim {
    pod: String,
    node: String,
    hosts: BTreeSet<String>,
}

/// The replica that has last logged a stream of each address.
fn carriers(trial: &Trial, replicas: &[String]) -> Result<BTreeMap<String, String>> {
    let mut streams = Vec::new();
    for replica in replicas {
        let log = trial.cluster.kubectl(&["logs", "--namespace", NAMESPACE, "--timestamps", replica])?;
        let opened = |line: &str| {
            let address = line.split_once("Received status report")?.1.split_once("host=")?.1.split_once(':')?.0;
            Some((line.split_once(' ')?.0.to_owned(), address.to_owned(), replica.clone()))
        };
        streams.extend(log.lines().filter_map(opened));
    }
    streams.sort();
    Ok(streams.into_iter().map(|(_, address, replica)| (address, replica)).collect())
}

/// Waits until all is well, lets the hosts call, and chooses a replica that carries some of them, but not all.
async fn prepare(trial: &Trial, stage: &mut Stage) -> Result<Victim> {
    trial.cluster.kubectl(&["wait", "nodes", "--all", "--for=condition=Ready", "--timeout=2m"])?;
    let replicas = replicas::voters(&trial.access, PLACEMENT, 3).await?;
    control_plane_is_rolled_out(&trial.cluster)?;
    let victim = wait_for("a replica on a worker carries some of the hosts", TIMEOUT, async || {
        stage.wait_for_hosts(REAL_HOSTS).await?;
        let (carriers, hosts) = (carriers(trial, &replicas)?, trial.access.pods(stage.namespace(), HOSTS).await?);
        for replica in trial.access.pods(NAMESPACE, PLACEMENT).await? {
            let pod = replica.metadata.name.unwrap_or_default();
            let node = replica.spec.and_then(|spec| spec.node_name).unwrap_or_default();
            let carried = hosts.iter().filter(|host| {
                host.status.as_ref().and_then(|status| carriers.get(status.pod_ip.as_ref()?)) == Some(&pod)
            });
            let carried: BTreeSet<_> = carried.filter_map(|host| host.metadata.name.clone()).collect();
            if node != CONTROL_PLANE && (1..REAL_HOSTS).contains(&carried.len()) {
                return Ok(Some(Victim { pod, node, hosts: carried }));
            }
        }
        let any = hosts.first().and_then(|host| host.metadata.name.as_deref()).context("there is no host")?;
        trial.cluster.kubectl(&["delete", "pod", "--namespace", stage.namespace(), any])?;
        Ok(None)
    })
    .await?;
    stage.let_hosts_call().await?;
    let since = now();
    wait_for("its hosts run actors", TIMEOUT, async || {
        Ok((!actors_of(stage, &victim, since).await?.is_empty()).then_some(()))
    })
    .await?;
    Ok(victim)
}

/// The actors of which the victim's hosts have begun a turn since this millisecond.
async fn actors_of(stage: &Stage, victim: &Victim, since: i64) -> Result<BTreeSet<String>> {
    let turns = stage.turns_read_by(|pod| !victim.hosts.contains(pod)).await?.into_iter();
    let own = turns.filter(|turn| turn.begin / 1_000_000 >= since && victim.hosts.contains(&turn.host));
    Ok(own.map(|turn| turn.actor).collect())
}

/// Waits until other hosts have run the actors of the victim's for a while. Those ran on after the fault had begun.
async fn actors_move(stage: &Stage, victim: &Victim, began: i64) -> Result<()> {
    let moved = wait_for("the actors move", TIMEOUT, async || {
        let (actors, turns) =
            (actors_of(stage, victim, began).await?, stage.turns_read_by(|pod| !victim.hosts.contains(pod)).await?);
        let later = turns.iter().filter(|turn| turn.begin / 1_000_000 >= began && actors.contains(&turn.actor));
        let (own, others): (Vec<_>, Vec<_>) = later.partition(|turn| victim.hosts.contains(&turn.host));
        Ok(own.iter().map(|turn| turn.end).max().zip(others.iter().map(|turn| turn.begin).min()))
    });
    let [stopped, moved] = <[i64; 2]>::from(moved.await?).map(|time| time / 1_000_000 - began);
    say(format!("{} hosts stopped after {stopped} ms; their actors moved after {moved} ms", victim.hosts.len()));
    holds_for(AFTER_THE_MOVE, async || had_one_owner(stage, victim, began).await).await
}

async fn two_owners(stage: &Stage, victim: &Victim, since: i64) -> Result<Vec<Overlap>> {
    let mut found = overlaps(&stage.turns_read_by(|pod| !victim.hosts.contains(pod)).await?);
    found.retain(|overlap| overlap.has_two_owners() && overlap.begun.begin / 1_000_000 >= since);
    Ok(found)
}

async fn had_one_owner(stage: &Stage, victim: &Victim, since: i64) -> Result<()> {
    let found = two_owners(stage, victim, since).await?;
    ensure!(found.is_empty(), "{} times an actor had two owners; {}", found.len(), found[0]);
    Ok(())
}

fn is_named(trial: &Trial, stage: &Stage, pod: &str) -> Result<Option<()>> {
    let about = format!("--field-selector=reason=DaprSidecarStranded,involvedObject.name={pod}");
    let events =
        trial.cluster.kubectl(&["get", "events", "--namespace", stage.namespace(), &about, "--output=name"])?;
    Ok((!events.trim().is_empty()).then_some(()))
}

/// daprd 1.18.3 hangs after its lease has expired, so the operator names its pod, and then evicts it.
async fn suspend(trial: &Trial, stage: &Stage, victim: &Victim) -> Result<()> {
    say(format!("{} is suspended", victim.pod));
    let (process, stranded) =
        (stage.process(NAMESPACE, &victim.pod, PLACEMENT)?, victim.hosts.first().context("a host")?);
    process.signal(Signal::STOP)?;
    let (began, until) = (now(), Instant::now() + SUSPENDED);
    let checked = async {
        wait_for("an Event names the stranded sidecar", NAMED, async || is_named(trial, stage, stranded)).await?;
        say(format!("an Event named {stranded} after {} ms", now() - began));
        actors_move(stage, victim, began).await?;
        holds_for(until - Instant::now(), async || had_one_owner(stage, victim, began).await).await?;
        let pods = trial.access.pod_names(stage.namespace(), HOSTS).await?;
        ensure!(pods.iter().all(|pod| !victim.hosts.contains(pod)), "the operator has not evicted all of {pods:?}");
        Ok(())
    };
    let checked = checked.await;
    process.signal(Signal::CONT)?;
    checked
}

async fn one_owner() -> Result<()> {
    with_namespace("one-owner", async |trial| {
        let nodes = trial.cluster.nodes()?;
        trial.cluster.kubectl(&[&["cordon"], &WORKERS[..]].concat())?;
        let newer = PlacementHosts::start(trial, 3).await?;
        let mut stage = Stage::of_hosts(&trial.cluster, &trial.access, (&V1_18, Load::TEST), REAL_HOSTS).await?;

        let victim = prepare(trial, &mut stage).await?;
        suspend(trial, &stage, &victim).await?;

        let victim = prepare(trial, &mut stage).await?;
        say(format!("{} is cut off", victim.node));
        let (partition, began) = (nodes.cut_off(&victim.node)?, now());
        actors_move(&stage, &victim, began).await?;
        drop(partition);

        let (ended, victim) = (now(), prepare(trial, &mut stage).await?);
        let late = two_owners(&stage, &victim, ended).await?.len();
        say(format!("{late} calls that had waited inside daprd ran beside a turn of the new owner"));
        say(format!("{} loses power", victim.node));
        nodes.power_off(&[&victim.node])?;
        actors_move(&stage, &victim, now()).await?;
        nodes.power_on(&[&victim.node])?;

        replicas::voters(&trial.access, PLACEMENT, 3).await?;
        newer.had_single_owners().await?;
        let halts: usize = newer.reports().await?.iter().map(|report| report.halts.len()).sum();
        say(format!("the clients of 1.19 stopped their actors {halts} times, and always reconnected"));
        trial.cluster.kubectl(&[&["uncordon"], &WORKERS[..]].concat())?;
        stage.remove().await
    })
    .await
}
