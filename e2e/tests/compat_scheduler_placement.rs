//! The scheduler places actors, and placement has no StatefulSet. Hosts with the placement client of 1.19 and hosts with
//! daprd 1.18 run in different namespaces while Helm switches this on, each replica of the scheduler is killed, and
//! Helm switches it off again.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bench::actors::stage::{SHORT_ACTORS, Stage};
use bench::actors::turns::overlaps;
use cluster::access::{Access, Port};
use cluster::control_plane::{self, HEALTH_PORT, METRICS_PORT, NAMESPACE};
use cluster::pods::{is_ready, restarts};
use cluster::scrape::Scrape;
use cluster::{Cluster, wait_for};
use e2e::compat::placement_hosts::{PlacementHosts, Report};
use e2e::compat::{self, schedules};
use e2e::trial::{Trial, with_namespace};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use programs::progress::say;
use programs::upstream::V1_18;
use rustix::process::Signal;
use serde_json::json;
use tokio::sync::Mutex;

const SCHEDULER: &str = "dapr-scheduler-server";
const PLACEMENT: &str = "dapr-placement-server";
const STREAMS: &str = "dapr_scheduler_placement_streams_connected";
const LIMIT: Duration = Duration::from_mins(3);
/// Twice as many as replicas, so that most replicas carry some streams.
const HOSTS: usize = 6;
/// Number of reminders that must arrive at their owners.
const REMINDERS: u64 = 500;
/// Limit for the resident memory of all services together, with HA.
const IDLE_KIB: u64 = 200 * 1024;

static TURN: Mutex<()> = Mutex::const_new(());

async fn switch(access: &Access, cluster: &Cluster, enabled: bool) -> Result<()> {
    let placement = json!({ "placement": { "enabled": enabled } });
    compat::change_values(&json!({ "dapr": { "global": { "scheduler": placement } } })).await?;
    compat::control_plane_is_rolled_out(cluster)?;
    let sets = cluster.kubectl(&["get", "statefulsets", "--namespace", NAMESPACE, "--output=name"])?;
    ensure!(sets.contains(PLACEMENT) != enabled, "the value is {enabled}, and the StatefulSets are {sets}");
    wait_for("placement's pods follow the value", LIMIT, async || {
        Ok((access.pods(NAMESPACE, PLACEMENT).await?.is_empty() == enabled).then_some(()))
    })
    .await
}

/// Waits until all replicas name the same leader. Returns their names, with the leader first.
async fn replicas(access: &Access) -> Result<Vec<String>> {
    wait_for("the schedulers have a leader", LIMIT, async || {
        let (mut pods, mut leaders) = (access.pod_names(NAMESPACE, SCHEDULER).await?, BTreeSet::new());
        for pod in &pods {
            let port = Port { namespace: NAMESPACE, pod, number: HEALTH_PORT };
            let ready = access.ask_json(port, "GET", "/readyz", None).await?;
            leaders.insert(ready["leader"].as_str().context("there is no leader")?.to_owned());
        }
        ensure!(pods.len() == 3 && leaders.len() == 1, "{pods:?} name {leaders:?}");
        pods.sort_by_key(|pod| !leaders.contains(pod));
        Ok(Some(pods))
    })
    .await
}

/// Kills the process of a replica, and waits until it is back.
async fn kill(trial: &Trial, replica: &str) -> Result<()> {
    let pods = Api::<Pod>::namespaced(trial.access.client(), NAMESPACE);
    let before = restarts(&pods.get(replica).await?);
    let processes = trial.cluster.container_processes(NAMESPACE, replica, SCHEDULER)?;
    processes.first().with_context(|| format!("{replica} has no process on this machine"))?.signal(Signal::KILL);
    wait_for(&format!("{replica} is back"), LIMIT, async || {
        let pod = pods.get(replica).await?;
        Ok((restarts(&pod) > before && is_ready(&pod)).then_some(()))
    })
    .await?;
    replicas(&trial.access).await.map(drop)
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
    kill(trial, replica).await?;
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
        wait_for("reminders arrive", LIMIT, async || Ok(Some(count().await?).filter(|(all, _)| *all >= REMINDERS)))
            .await?;
    ensure!(stray == 0, "{stray} of {all} reminders went to another host than their actor's");
    Ok(())
}

/// Waits until every actor of daprd has had another turn. Fails if one ever had two owners.
async fn daprd_hosts_its_actors(stage: &Stage) -> Result<()> {
    let since = schedules::now() * 1_000_000;
    let turns = wait_for("all actors of daprd have a turn", LIMIT, async || {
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

/// `early` has hosts from before the switch, which may stay with the protocol of placement.
async fn survives(early: &Trial, late: &Trial, stage: &Stage) -> Result<()> {
    let (access, cluster) = (&late.access, &late.cluster);
    let early = PlacementHosts::start(early, 2).await?;
    stage.scale(2).await?;
    stage.wait_for_hosts(2).await?;
    stage.start_calls().await?;
    use_protocol(&early.settled().await?, "placement")?;

    switch(access, cluster, true).await?;
    say(format!("the scheduler places actors; they waited {:?}", early.longest_wait().await?));
    stage.scale(3).await?;
    let hosts = PlacementHosts::start(late, HOSTS).await?;
    use_protocol(&hosts.settled().await?, "scheduler")?;
    stage.wait_for_hosts(3).await?;
    daprd_hosts_its_actors(stage).await?;

    for replica in replicas(access).await? {
        kill_disturbs_no_other_host(late, &hosts, &replica).await?;
        daprd_hosts_its_actors(stage).await?;
    }
    say(format!("while replicas were killed, actors waited {:?}", hosts.longest_wait().await?));
    reminders_go_to_the_owners(&hosts).await?;

    switch(access, cluster, false).await?;
    for hosts in [&early, &hosts] {
        wait_for("the hosts use placement", LIMIT, async || {
            use_protocol(&hosts.settled().await?, "placement").map(Some)
        })
        .await?;
        hosts.had_single_owners().await?;
    }
    say(format!("placement places actors; they waited {:?}", hosts.longest_wait().await?));
    daprd_hosts_its_actors(stage).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "changes the control plane and kills its replicas: run `make test-compat`"]
async fn actors_keep_a_single_owner_while_the_scheduler_places_them_and_its_replicas_are_killed() -> Result<()> {
    let _turn = TURN.lock().await;
    let test = async |early: &Trial, late: &Trial| {
        let stage = Stage::set(&late.cluster, &late.access, &V1_18).await?;
        let outcome = Box::pin(survives(early, late, &stage)).await;
        if let Err(failure) = &outcome {
            compat::print_failure(&late.cluster, failure);
        }
        outcome.and(stage.remove().await)
    };
    let both = async |early: &Trial| with_namespace("placed-by-scheduler", async |late| test(early, late).await).await;
    let outcome = Box::pin(with_namespace("placed-by-both", both)).await;
    outcome.and(compat::restore_values().await)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the services as released: run `make test-compat`"]
async fn the_idle_control_plane_without_placement_is_within_its_memory() -> Result<()> {
    let _turn = TURN.lock().await;
    let (access, cluster) = (Access::running().await?, Cluster::current()?);
    let measure = async {
        switch(&access, &cluster, true).await?;
        // The load of earlier tests must not count.
        cluster.kubectl(&["rollout", "restart", "deploy,statefulset", "--namespace", NAMESPACE])?;
        compat::control_plane_is_rolled_out(&cluster)?;
        replicas(&access).await?;
        let pods = control_plane::pods(&access).await?;
        let Some(kib) = pods.iter().map(|pod| Some(pod.memory?.rss_kib)).sum::<Option<u64>>() else {
            // The processes are only visible if the cluster uses this machine's kernel.
            println!("memory cannot be read from this machine's /proc");
            return Ok(());
        };
        let outcome = format!("{} pods have {} MiB of resident memory", pods.len(), kib / 1024);
        ensure!(kib <= IDLE_KIB, "{outcome}; allowed are {} MiB", IDLE_KIB / 1024);
        say(outcome);
        Ok(())
    };
    measure.await.and(compat::restore_values().await)
}
