//! The scheduler places actors, and placement has no StatefulSet. Hosts with the placement client of 1.19 and hosts with
//! daprd 1.18 run in different namespaces while Helm switches this on, each replica of the scheduler is killed, and
//! Helm switches it off again.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use bench::actors::stage::{SHORT_ACTORS, Stage};
use bench::actors::turns::overlaps;
use cluster::access::{Access, Port};
use cluster::control_plane::{METRICS_PORT, NAMESPACE};
use cluster::scrape::Scrape;
use cluster::{Cluster, wait_for};
use e2e::compat::placement_hosts::{PlacementHosts, Report};
use e2e::compat::replicas::{PLACEMENT, SCHEDULER, end_scheduler, voters};
use e2e::compat::{self};
use e2e::traffic::bounds::{ACTORS_MOVE, FIRST_ENDPOINT};
use e2e::traffic::timeline::now;
use e2e::trial::{Trial, with_namespace};
use programs::progress::say;
use programs::upstream::V1_18;
use rustix::process::Signal;
use serde_json::json;

e2e::tests! {
    WHOLE_CONTROL_PLANE.with(&[AllSidecars, PlacementHost]).timed().about(&[Placement, Scheduler]) => [
        actors_keep_a_single_owner_while_the_scheduler_places_them_and_its_replicas_are_killed,
    ],
}

const STREAMS: &str = "dapr_scheduler_placement_streams_connected";
const TIMEOUT: Duration = Duration::from_mins(3);
/// Twice as many as replicas, so that most replicas carry some streams.
const HOSTS: usize = 6;
/// Number of reminders that must arrive at their owners.
const REMINDERS: u64 = 500;

async fn switch(access: &Access, cluster: &Cluster, enabled: bool) -> Result<()> {
    let global = json!({ "scheduler": { "placement": { "enabled": enabled } } });
    compat::change_values(&json!({ "dapr": { "global": global, "dapr_scheduler": { "oneReplicaPerSidecar": true } } }))
        .await?;
    compat::control_plane_is_rolled_out(cluster)?;
    let sets = cluster.kubectl(&["get", "statefulsets", "--namespace", NAMESPACE, "--output=name"])?;
    ensure!(sets.contains(PLACEMENT) != enabled, "the value is {enabled}, and the StatefulSets are {sets}");
    wait_for("placement's pods follow the value", TIMEOUT, async || {
        Ok((access.pods(NAMESPACE, PLACEMENT).await?.is_empty() == enabled).then_some(()))
    })
    .await
}

/// The number of placement streams of a namespace that end at this replica.
async fn streams_at(trial: &Trial, pod: &str) -> Result<f64> {
    let port = Port { namespace: NAMESPACE, pod, number: METRICS_PORT };
    let metrics = trial.access.ask(port, "GET", "/metrics", None).await?.body;
    let label = format!("namespace=\"{}\"", trial.namespace);
    let lines: Vec<_> = metrics.lines().filter(|line| line.contains(&label)).collect();
    Ok(Scrape::of(&lines.join("\n")).sum(STREAMS).unwrap_or_default())
}

fn use_protocol(reports: &[Report], protocol: &str) -> Result<()> {
    let used: Vec<_> = reports.iter().map(|report| report.protocol.as_str()).collect();
    ensure!(used.iter().all(|used| *used == protocol), "the hosts are connected to {used:?}, not to {protocol}");
    Ok(())
}

/// Fails unless the actors that were active on a host still are, and have their timers.
fn kept_its_actors(before: &Report, after: &Report) -> Result<()> {
    for (then, now) in before.activations.iter().zip(&after.activations).filter(|(then, _)| then.until.is_none()) {
        let is_kept = now.until.is_none() && now.timer_deleted.is_none();
        ensure!(is_kept, "{} kept its stream, but {then:?} became {now:?}", after.address);
    }
    Ok(())
}

/// Only the hosts whose stream ends at the killed replica may notice.
async fn kill_disturbs_no_other_host(trial: &Trial, hosts: &PlacementHosts, replica: &str) -> Result<()> {
    let (before, carried) = (hosts.settled().await?, streams_at(trial, replica).await?);
    end_scheduler(trial, replica, Signal::KILL).await?;
    voters(&trial.access, SCHEDULER, 3).await?;
    let after = hosts.settled().await?;
    use_protocol(&after, "scheduler")?;
    let mut halted = 0_u8;
    for (before, after) in before.iter().zip(&after) {
        if after.halts == before.halts {
            kept_its_actors(before, after)?;
        } else {
            halted += 1;
        }
    }
    let outcome = format!("{replica} was killed with {carried} of {HOSTS} streams, and {halted} hosts halted");
    ensure!((f64::from(halted) - carried).abs() < 0.5, "{outcome}");
    say(outcome);
    Ok(())
}

async fn reminders_go_to_the_owners(hosts: &PlacementHosts) -> Result<()> {
    let count = async || -> Result<(u64, u64)> {
        let reports = hosts.settled().await?;
        Ok((reports.iter().map(|r| r.reminders).sum(), reports.iter().map(|r| r.stray_reminders).sum()))
    };
    hosts.settled().await?;
    hosts.schedule_reminders().await?;
    let (all, stray) =
        wait_for("reminders arrive", TIMEOUT, async || Ok(Some(count().await?).filter(|(all, _)| *all >= REMINDERS)))
            .await?;
    ensure!(stray == 0, "{stray} of {all} reminders went to another host than their actor's");
    Ok(())
}

/// Waits until every actor of daprd has had another turn. Fails if one ever had two owners.
async fn daprd_hosts_its_actors(stage: &Stage) -> Result<()> {
    let since = now() * 1_000_000;
    let turns = wait_for("all actors of daprd have a turn", TIMEOUT, async || {
        let turns = stage.turns().await?;
        let recent = turns.iter().filter(|turn| turn.begin > since && !turn.actor.starts_with("long-"));
        let actors = recent.map(|turn| &turn.actor).collect::<BTreeSet<_>>().len();
        ensure!(actors == SHORT_ACTORS, "{actors} of {SHORT_ACTORS} had one");
        Ok(Some(turns))
    })
    .await?;
    let twice: Vec<_> = overlaps(&turns).iter().filter(|o| o.has_two_owners()).map(ToString::to_string).collect();
    ensure!(twice.is_empty(), "actors of daprd had two owners: {twice:#?}");
    Ok(())
}

/// Single hosts may connect at a bad moment. A delay in the control plane would reach all of them.
async fn waited_only_for_the_switch(hosts: &PlacementHosts, until: &str) -> Result<()> {
    ACTORS_MOVE.allows(&format!("until {until}, actors of the median host waited"), hosts.median_wait().await?)?;
    FIRST_ENDPOINT.allows(&format!("until {until}, actors waited"), hosts.longest_wait().await?)
}

/// `early` has hosts from before the switch, most of which have no job stream to the replica that they ask first.
async fn survives(early: &Trial, late: &Trial, stage: &Stage) -> Result<()> {
    let (access, cluster) = (&late.access, &late.cluster);
    switch(access, cluster, false).await?;
    let early = PlacementHosts::start(early, HOSTS).await?;
    stage.scale(2).await?;
    stage.wait_for_hosts(2).await?;
    stage.start_calls().await?;
    use_protocol(&early.settled().await?, "placement")?;

    switch(access, cluster, true).await?;
    waited_only_for_the_switch(&early, "the scheduler placed them").await?;
    use_protocol(&early.settled().await?, "scheduler")?;
    stage.scale(3).await?;
    let hosts = PlacementHosts::start(late, HOSTS).await?;
    use_protocol(&hosts.settled().await?, "scheduler")?;
    stage.wait_for_hosts(3).await?;
    daprd_hosts_its_actors(stage).await?;

    for replica in voters(access, SCHEDULER, 3).await? {
        kill_disturbs_no_other_host(late, &hosts, &replica).await?;
        daprd_hosts_its_actors(stage).await?;
    }
    ACTORS_MOVE.allows("while replicas were killed, actors waited", hosts.longest_wait().await?)?;
    reminders_go_to_the_owners(&hosts).await?;

    switch(access, cluster, false).await?;
    for hosts in [&early, &hosts] {
        wait_for("the hosts use placement", TIMEOUT, async || {
            use_protocol(&hosts.settled().await?, "placement").map(Some)
        })
        .await?;
        hosts.had_single_owners().await?;
    }
    waited_only_for_the_switch(&hosts, "placement placed them again").await?;
    daprd_hosts_its_actors(stage).await
}

async fn actors_keep_a_single_owner_while_the_scheduler_places_them_and_its_replicas_are_killed() -> Result<()> {
    let test = async |early: &Trial, late: &Trial| {
        let stage = Stage::set(&late.cluster, &late.access, &V1_18).await?;
        Box::pin(survives(early, late, &stage)).await
    };
    let both = async |early: &Trial| with_namespace("placed-by-scheduler", async |late| test(early, late).await).await;
    with_namespace("placed-by-both", both).await
}
