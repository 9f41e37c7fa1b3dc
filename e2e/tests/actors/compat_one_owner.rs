//! With default values, no actor runs in two places while a replica of placement is silent. Pods whose sidecar hangs or
//! has no lease are evicted.
//!
//! The hosts run on the control-plane node, which stays. Those with daprd 1.18 call their actors themselves and record
//! each turn. Those with the placement client of 1.19 record for how long each actor is active.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bench::actors::stage::{HOSTS, Stage};
use bench::actors::turns::overlaps;
use cluster::control_plane::NAMESPACE;
use cluster::nodes::{CONTROL_PLANE, WORKERS};
use cluster::process::Suspended;
use cluster::wait_for;
use e2e::compat::control_plane_is_rolled_out;
use e2e::compat::placement_hosts::PlacementHosts;
use e2e::compat::replicas::{self, PLACEMENT};
use e2e::suite::needs::{NEW_INSTALLATION, Needs};
use e2e::traffic::timeline::now;
use e2e::trial::{Trial, holds_for, with_namespace};
use programs::progress::say;
use programs::upstream::{V1_17, V1_18, V1_18_3};
use serde_json::{Value, json};
use tokio::time::Instant;

e2e::tests! {
    DEFAULTS.with(&[HangingSidecar]).about(&[Operator, Placement]) => [
        a_sidecar_that_hangs_at_the_end_of_its_lease_is_evicted,
    ],
    DEFAULTS.with(&[AllSidecars]).about(&[Operator, Placement]) => [
        a_sidecar_without_a_lease_is_evicted_after_its_actors_have_moved,
    ],
    DEFAULTS.with(&[Daprd, PlacementHost]).about(&[Operator, Placement]) => [one_owner],
}

const DEFAULTS: Needs = NEW_INSTALLATION.chart_defaults().values(patient_kubelet).timed().in_series("lease");
const TIMEOUT: Duration = Duration::from_mins(3);
/// Within this time the operator evicts a stranded sidecar.
const STRANDED: Duration = Duration::from_mins(2);
/// For so long a fault goes on after the actors have moved. A second owner would be seen several times meanwhile.
const AFTER_THE_MOVE: Duration = Duration::from_secs(12);
/// Within this time the operator names a stranded sidecar.
const NAMED: Duration = Duration::from_mins(1);
const REAL_HOSTS: usize = 4;
const PLACEMENT_PORT: u16 = 50005;

/// Otherwise the kubelet would end the suspension of a replica.
fn patient_kubelet() -> Value {
    json!({ "dapr_placement": { "livenessProbe": { "failureThreshold": 100 } } })
}

/// A replica on a worker, and the hosts with daprd whose streams it carries.
struct Victim {
    pod: String,
    node: String,
    hosts: BTreeSet<String>,
    /// The IP addresses of `hosts`.
    addresses: Vec<String>,
}

/// The replica that has last logged a stream of each address, in its whole log or since this millisecond.
fn carriers(trial: &Trial, replicas: &[String], since: Option<i64>) -> Result<BTreeMap<String, String>> {
    let mut streams = Vec::new();
    for replica in replicas {
        // kubectl takes 0 for the whole log.
        let age = format!("--since={}ms", since.map_or(0, |since| (now() - since).max(1)));
        let log = trial.cluster.kubectl(&["logs", "--namespace", NAMESPACE, "--timestamps", &age, replica])?;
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
        let (carriers, hosts) = (carriers(trial, &replicas, None)?, trial.access.pods(stage.namespace(), HOSTS).await?);
        for replica in trial.access.pods(NAMESPACE, PLACEMENT).await? {
            let pod = replica.metadata.name.unwrap_or_default();
            let node = replica.spec.and_then(|spec| spec.node_name).unwrap_or_default();
            let (carried, addresses): (BTreeSet<_>, Vec<_>) = hosts
                .iter()
                .filter_map(|host| Some((host.metadata.name.clone()?, host.status.as_ref()?.pod_ip.clone()?)))
                .filter(|(_, address)| carriers.get(address) == Some(&pod))
                .unzip();
            if node != CONTROL_PLANE && (1..REAL_HOSTS).contains(&carried.len()) {
                return Ok(Some(Victim { pod, node, hosts: carried, addresses }));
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

async fn had_one_owner(stage: &Stage, victim: &Victim, since: i64) -> Result<()> {
    let mut found = overlaps(&stage.turns_read_by(|pod| !victim.hosts.contains(pod)).await?);
    found.retain(|overlap| overlap.has_two_owners() && overlap.begun.begin / 1_000_000 >= since);
    ensure!(found.is_empty(), "{} times an actor had two owners; {}", found.len(), found[0]);
    Ok(())
}

fn is_named(trial: &Trial, stage: &Stage, pod: &str) -> Result<Option<()>> {
    let about = format!("--field-selector=reason=DaprSidecarStranded,involvedObject.name={pod}");
    let events =
        trial.cluster.kubectl(&["get", "events", "--namespace", stage.namespace(), &about, "--output=name"])?;
    Ok((!events.trim().is_empty()).then_some(()))
}

/// The victim's hosts stay without placement. The operator names their pods, and their actors move. Returns how many
/// of these pods are left when an eviction would be over.
async fn hosts_are_stranded(trial: &Trial, stage: &Stage, victim: &Victim) -> Result<usize> {
    let (began, until, stranded) = (now(), Instant::now() + STRANDED, victim.hosts.first().context("a host")?);
    wait_for("an Event names the stranded sidecar", NAMED, async || is_named(trial, stage, stranded)).await?;
    say(format!("an Event named {stranded} after {} ms", now() - began));
    actors_move(stage, victim, began).await?;
    holds_for(until - Instant::now(), async || had_one_owner(stage, victim, began).await).await?;
    pods_left(trial, stage, victim).await
}

async fn pods_left(trial: &Trial, stage: &Stage, victim: &Victim) -> Result<usize> {
    Ok(trial.access.pod_names(stage.namespace(), HOSTS).await?.iter().filter(|pod| victim.hosts.contains(*pod)).count())
}

async fn hosts_are_evicted(trial: &Trial, stage: &Stage, victim: &Victim) -> Result<()> {
    wait_for("all stranded pods are evicted", TIMEOUT, async || {
        Ok((pods_left(trial, stage, victim).await? == 0).then_some(()))
    })
    .await
}

/// Waits until each of the victim's hosts has connected to one of `replicas` since this millisecond, and returns when.
async fn hosts_connect(trial: &Trial, victim: &Victim, replicas: &[String], since: i64) -> Result<i64> {
    wait_for("the hosts connect again", TIMEOUT, async || {
        let carriers = carriers(trial, replicas, Some(since))?;
        Ok(victim.addresses.iter().all(|address| carriers.contains_key(address)).then(now))
    })
    .await
}

/// The victim's hosts give up their silent streams, connect to other replicas, and run actors again in the same pods.
async fn hosts_reconnect(trial: &Trial, stage: &Stage, victim: &Victim) -> Result<()> {
    let began = now();
    let mut others = trial.access.pod_names(NAMESPACE, PLACEMENT).await?;
    others.retain(|replica| *replica != victim.pod);
    let reconnected = hosts_connect(trial, victim, &others, began).await?;
    say(format!("{} hosts had reconnected after {} ms", victim.hosts.len(), reconnected - began));
    wait_for("each of them runs actors again", TIMEOUT, async || {
        let turns = stage.turns_read_by(|pod| !victim.hosts.contains(pod)).await?;
        let runs = |host: &String| turns.iter().any(|turn| turn.host == *host && turn.begin / 1_000_000 >= reconnected);
        Ok(victim.hosts.iter().all(runs).then_some(()))
    })
    .await?;
    holds_for(AFTER_THE_MOVE, async || had_one_owner(stage, victim, began).await).await
}

/// Suspends the victim's process while `check` runs.
async fn while_suspended(stage: &Stage, victim: &Victim, check: impl Future<Output = Result<()>>) -> Result<()> {
    say(format!("{} is suspended", victim.pod));
    let _suspended = Suspended::suspend(vec![stage.process(NAMESPACE, &victim.pod, PLACEMENT)?])?;
    check.await
}

async fn one_owner() -> Result<()> {
    with_namespace("one-owner", async |trial| {
        let nodes = trial.cluster.nodes()?;
        trial.cluster.kubectl(&[&["cordon"], &WORKERS[..]].concat())?;
        let newer = PlacementHosts::start(trial, 3).await?;
        let mut stage = Stage::of_hosts(&trial.cluster, &trial.access, &V1_18, REAL_HOSTS).await?;

        let victim = prepare(trial, &mut stage).await?;
        while_suspended(&stage, &victim, hosts_reconnect(trial, &stage, &victim)).await?;

        let victim = prepare(trial, &mut stage).await?;
        say(format!("{:?} reach no replica", victim.hosts));
        let partition = nodes.block(CONTROL_PLANE, &victim.addresses, PLACEMENT_PORT)?;
        let left = hosts_are_stranded(trial, &stage, &victim).await?;
        ensure!(left == victim.hosts.len(), "a pod was evicted, although its sidecar neither hangs nor runs actors");
        let (healed, all) = (now(), trial.access.pod_names(NAMESPACE, PLACEMENT).await?);
        drop(partition);
        hosts_connect(trial, &victim, &all, healed).await?;

        let victim = prepare(trial, &mut stage).await?;
        say(format!("{} is cut off", victim.node));
        let partition = nodes.cut_off(&victim.node)?;
        hosts_reconnect(trial, &stage, &victim).await?;
        drop(partition);

        let (ended, victim) = (now(), prepare(trial, &mut stage).await?);
        had_one_owner(&stage, &victim, ended).await?;
        say(format!("{} loses power", victim.node));
        nodes.power_off(&[&victim.node])?;
        hosts_reconnect(trial, &stage, &victim).await?;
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

/// Up to 1.18.4, daprd does not reconnect after its lease has expired, until the silent replica answers.
async fn a_sidecar_that_hangs_at_the_end_of_its_lease_is_evicted() -> Result<()> {
    with_namespace("hanging-sidecar", async |trial| {
        trial.cluster.kubectl(&[&["cordon"], &WORKERS[..]].concat())?;
        let mut stage = Stage::of_hosts(&trial.cluster, &trial.access, &V1_18_3, REAL_HOSTS).await?;
        let victim = prepare(trial, &mut stage).await?;
        while_suspended(&stage, &victim, async {
            let left = hosts_are_stranded(trial, &stage, &victim).await?;
            ensure!(left < victim.hosts.len(), "none of {:?} was evicted in time", victim.hosts);
            hosts_are_evicted(trial, &stage, &victim).await
        })
        .await?;
        trial.cluster.kubectl(&[&["uncordon"], &WORKERS[..]].concat())?;
        stage.remove().await
    })
    .await
}

/// daprd 1.17 does not notice that its replica is silent, and goes on running its actors.
async fn a_sidecar_without_a_lease_is_evicted_after_its_actors_have_moved() -> Result<()> {
    with_namespace("unleased-sidecar", async |trial| {
        trial.cluster.kubectl(&[&["cordon"], &WORKERS[..]].concat())?;
        let mut stage = Stage::of_hosts(&trial.cluster, &trial.access, &V1_17, REAL_HOSTS).await?;
        let victim = prepare(trial, &mut stage).await?;
        let began = Instant::now();
        while_suspended(&stage, &victim, hosts_are_evicted(trial, &stage, &victim)).await?;
        say(format!("{} pods were evicted after {:.0?}", victim.hosts.len(), began.elapsed()));
        ensure!(began.elapsed() <= STRANDED, "that is too late");
        trial.cluster.kubectl(&[&["uncordon"], &WORKERS[..]].concat())?;
        stage.remove().await
    })
    .await
}
