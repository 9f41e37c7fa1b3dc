//! The scheduler in Rust replaces upstream's and continues its jobs, reminders and workflows. It also survives the loss of
//! replicas.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::control_plane::NAMESPACE;
use cluster::control_plane::helm::acceptance_values_with;
use cluster::options::Up;
use cluster::{nodes, wait_for};
use e2e::compat;
use e2e::compat::replicas::{SCHEDULER, end_scheduler, readiness, schedulers_of, set_one_replica_per_sidecar, voters};
use e2e::traffic::bounds::Fault;
use e2e::traffic::calls::Caller;
use e2e::traffic::timeline::now;
use e2e::traffic::{REPLACED_PODS, Traffic};
use e2e::trial::{Sidecar, Trial, with_kept_namespace};
use kube::ResourceExt as _;
use quickstart::{applications, jobs, workflows};
use rustix::process::Signal;
use serde_json::Value;
use serde_json::json;
use tokio::time::sleep;

e2e::tests! {
    NEW_INSTALLATION.values(upstreams).with(&[Upstream119]).about(&[Scheduler]) => [
        the_scheduler_takes_the_place_of_upstreams_and_gives_it_back,
    ],
    WHOLE_CONTROL_PLANE.with(&[AllSidecars]).timed().in_series(REPLACED_PODS).about(&[Scheduler]) => [
        every_sidecar_gets_its_jobs_while_replicas_are_lost,
        a_sidecar_with_one_replica_gets_its_jobs_while_that_one_is_lost,
    ],
}

const REPLICAS: usize = 3;
const TIMEOUT: Duration = Duration::from_mins(3);

/// Number of deliveries after which a job counts as working.
const DELIVERIES: usize = 3;
/// How long a replica is cut off: longer than all time limits of the scheduler, but shorter than the 15 s after which
/// sidecars close a silent connection.
const CUT_OFF: Duration = Duration::from_secs(10);

fn upstreams() -> Value {
    json!({ "dapr": { "dapr_scheduler": { "implementation": "upstream" } } })
}

async fn install(scheduler: &str) -> Result<()> {
    compat::change_control_plane(Up { values: acceptance_values_with(Some(scheduler)), ..Up::default() }).await
}

/// Waits until a job was delivered at least this number of times after a time, and returns how often.
async fn delivered(access: &Access, job: &str, times: usize, after: i64) -> Result<usize> {
    wait_for(&format!("job {job} is delivered"), TIMEOUT, async || {
        let arrivals = jobs::arrivals(access).await?.remove(job).unwrap_or_default();
        Ok(Some(arrivals.into_iter().filter(|at| *at > after).count()).filter(|seen| *seen >= times))
    })
    .await
}

async fn takes_and_delivers(access: &Access, name: &str) -> Result<()> {
    let job = json!({ "dueTime": "1s", "data": "first", "overwrite": true });
    wait_for("a job is taken", TIMEOUT, async || jobs::schedule(access, name, &job).await.map(Some)).await?;
    delivered(access, name, 1, 0).await.map(drop)
}

async fn the_scheduler_takes_the_place_of_upstreams_and_gives_it_back() -> Result<()> {
    let (access, workflow) = (&Access::running().await?, format!("moved-{}", rand::random::<u32>()));
    let caller = Caller::of(access.clone()).await?;
    takes_and_delivers(access, "before").await?;
    caller.start_reminder().await?;
    jobs::schedule(access, "often", &json!({ "schedule": "@every 1s", "repeats": 300, "data": "often" })).await?;
    delivered(access, "often", DELIVERIES, 0).await?;
    workflows::begin(access, applications::NAMESPACE, &workflow).await?;
    jobs::schedule(access, "once", &json!({ "dueTime": "90s", "data": "once" })).await?;

    install("rust").await?;
    voters(access, SCHEDULER, REPLICAS).await?;
    delivered(access, "often", DELIVERIES, now()).await?;
    caller.wait_for_reminder(TIMEOUT).await?;
    workflows::end(access, applications::NAMESPACE, &workflow).await?;
    let times = delivered(access, "once", 1, 0).await?;
    ensure!(times == 1, "a job of upstream's scheduler came {times} times");

    install("upstream").await?;
    takes_and_delivers(access, "back").await?;
    // The sidecar of the actor may reconnect later than the one that took the job.
    wait_for("the reminder is deleted", TIMEOUT, async || caller.stop_reminder().await.map(Some)).await
}

/// Cuts the leader off from all other pods for a while.
async fn cut_off(trial: &Trial, leader: &str, follower: &str) -> Result<()> {
    let place = ["get", "pod", leader, "--namespace", NAMESPACE, "--output=jsonpath={.spec.nodeName} {.status.podIP}"];
    let place = trial.cluster.kubectl(&place)?;
    let (node, address) = place.split_once(' ').with_context(|| format!("{leader} has no address"))?;
    let _isolated = trial.cluster.nodes()?.isolate(node, address)?;
    sleep(CUT_OFF).await;
    let ready = readiness(&trial.access, follower).await?;
    ensure!(ready["leader"] != leader, "{leader} was not replaced: {ready}");
    Ok(())
}

async fn every_sidecar_gets_its_jobs_while_replicas_are_lost() -> Result<()> {
    with_kept_namespace(REPLACED_PODS, async |trial| {
        let mut traffic = Traffic::of_all_sidecars(trial).await?;
        for (fault, what, replica, signal) in [
            (Fault::SchedulerFollowerLost, "the leader stops in order", 0, Signal::TERM),
            (Fault::SchedulerFollowerLost, "a follower is killed", 1, Signal::KILL),
            (Fault::SchedulerLeaderLost, "the leader is killed", 0, Signal::KILL),
        ] {
            let replicas = voters(&trial.access, SCHEDULER, REPLICAS).await?;
            traffic.through(fault, what, end_scheduler(trial, &replicas[replica], signal)).await?;
        }
        let replicas = voters(&trial.access, SCHEDULER, REPLICAS).await?;
        let partition = cut_off(trial, &replicas[0], &replicas[1]);
        traffic.through(Fault::SchedulerLeaderCutOff, "the leader is cut off", partition).await?;
        voters(&trial.access, SCHEDULER, REPLICAS).await?;
        traffic.end().await
    })
    .await
}

/// Drops the packets from a sidecar on the control-plane node to the schedulers for a while.
async fn block_schedulers(trial: &Trial, sidecar: &Sidecar) -> Result<()> {
    let address = ["get", "pod", &sidecar.pod, "--namespace", trial.namespace, "--output=jsonpath={.status.podIP}"];
    let _blocked = trial.cluster.nodes()?.block(nodes::CONTROL_PLANE, &[trial.cluster.kubectl(&address)?], 50006)?;
    sleep(CUT_OFF).await;
    Ok(())
}

/// `oneReplicaPerSidecar` is switched on and off under load. In between, each sidecar loses its replica once.
async fn a_sidecar_with_one_replica_gets_its_jobs_while_that_one_is_lost() -> Result<()> {
    with_kept_namespace(REPLACED_PODS, async |trial| {
        let mut traffic = Traffic::of_all_sidecars(trial).await?;
        let sidecars = traffic.sidecars();
        let switch = async |is_on| {
            set_one_replica_per_sidecar(&trial.cluster, json!({}), is_on).await?;
            for sidecar in &sidecars {
                schedulers_of(trial, sidecar, if is_on { 1 } else { REPLICAS }).await?;
            }
            Ok(())
        };
        let own = async |sidecar| {
            voters(&trial.access, SCHEDULER, REPLICAS).await?;
            anyhow::Ok(schedulers_of(trial, sidecar, 1).await?[0].name_any())
        };
        traffic.through(Fault::OwnSchedulerRolled, "the value is switched on", switch(true)).await?;
        for sidecar in &sidecars {
            let (replica, what) = (own(sidecar).await?, format!("the replica of {} is killed", sidecar.pod));
            traffic.through(Fault::OwnSchedulerLost, &what, end_scheduler(trial, &replica, Signal::KILL)).await?;
        }
        let writer = sidecars.last().context("no sidecar gets jobs")?;
        let replica = own(writer).await?;
        let other = voters(&trial.access, SCHEDULER, REPLICAS).await?.into_iter().find(|name| *name != replica);
        let other = other.context("there is no other replica")?;
        traffic.through(Fault::OwnSchedulerCutOff, "a replica is cut off", cut_off(trial, &replica, &other)).await?;
        own(writer).await?;
        let blocked = block_schedulers(trial, writer);
        traffic.through(Fault::OwnSchedulerCutOff, "a sidecar cannot reach its replica", blocked).await?;
        traffic.through(Fault::OwnSchedulerRolled, "the value is switched off", switch(false)).await?;
        traffic.end().await
    })
    .await
}
