//! Nodes fail while applications call actors, run workflows and get jobs.
//!
//! Every node has a replica of placement and of the scheduler, and a host of actors. The callers run on the control-plane node.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::nodes::{self, CONTROL_PLANE, WORKERS};
use cluster::{Cluster, control_plane, wait_for};
use e2e::compat::app_group::RELEASES;
use e2e::compat::replicas::{self, SCHEDULER};
use e2e::compat::{self, control_plane_is_rolled_out};
use e2e::traffic::Traffic;
use e2e::traffic::bounds::Fault;
use e2e::traffic::calls::Caller;
use e2e::traffic::jobs::JobApp;
use e2e::traffic::timeline::now;
use e2e::trial::{Sidecar, Trial, with_namespace};
use programs::progress::say;
use quickstart::applications::{NAMESPACE, port_of};
use quickstart::{jobs, workflows};
use serde_json::Value;
use serde_json::json;
use tokio::time::{Instant, timeout};

e2e::tests! {
    NEW_INSTALLATION.chart_defaults().with(&[AllSidecars]).timed().about(SIDECARS_PEERS) => [
        workers_are_drained_cut_off_and_stopped_with_default_values,
    ],
    NEW_INSTALLATION.values(short_keepalives).with(&[AllSidecars]).timed().about(SIDECARS_PEERS) => [
        a_worker_is_drained_and_one_is_stopped_with_ha_and_short_keepalives,
    ],
    WHOLE_CONTROL_PLANE.timed().spoiling().about(SIDECARS_PEERS) => [all_nodes_restart],
}

const TIMEOUT: Duration = Duration::from_mins(5);

/// Returns the addresses of the replicas of placement and the scheduler on a node.
fn addresses_on(cluster: &Cluster, node: &str) -> Result<Vec<String>> {
    let replicas = "--selector=app in (dapr-placement-server,dapr-scheduler-server)";
    let (here, addresses) = (format!("--field-selector=spec.nodeName={node}"), "-ojsonpath={.items[*].status.podIP}");
    let list =
        cluster.kubectl(&["get", "pods", "--namespace", control_plane::NAMESPACE, replicas, &here, addresses])?;
    let list: Vec<String> = list.split_whitespace().map(str::to_owned).collect();
    ensure!(!list.is_empty(), "{node} has no replica");
    Ok(list)
}

/// Puts a pod of order-processor on each node, and payment-service on the control-plane node.
fn spread_applications(cluster: &Cluster) -> Result<()> {
    let spread = json!({
        "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": { "matchLabels": { "app": "order-processor" } }, "matchLabelKeys": ["pod-template-hash"],
    });
    let pod = json!({ "topologySpreadConstraints": [spread] });
    let processor = json!({ "replicas": 3, "template": { "spec": pod } });
    let payment = json!({ "template": { "spec": { "nodeSelector": { "kubernetes.io/hostname": CONTROL_PLANE } } } });
    for (app, spec) in [("order-processor", processor), ("payment-service", payment)] {
        let patch = json!({ "spec": spec }).to_string();
        cluster.kubectl(&["patch", "deploy", app, "--namespace", NAMESPACE, "--type=merge", "--patch", &patch])?;
    }
    applications_are_rolled_out(cluster)
}

fn applications_are_rolled_out(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&["rollout", "status", "deploy", "--namespace", NAMESPACE, "--timeout=5m"]).map(drop)
}

fn has_dns_server(cluster: &Cluster, node: &str) -> Result<bool> {
    let here = format!("--field-selector=spec.nodeName={node}");
    let servers = ["get", "pods", "--namespace=kube-system", "--selector=k8s-app=kube-dns", &here, "--output=name"];
    Ok(!cluster.kubectl(&servers)?.trim().is_empty())
}

/// Waits until all nodes and pods of the control plane are ready.
async fn has_recovered(access: &Access, cluster: &Cluster) -> Result<()> {
    wait_for("nodes and control plane are ready", TIMEOUT, async || {
        cluster.kubectl(&["wait", "nodes", "--all", "--for=condition=Ready", "--timeout=10s"])?;
        let pods = control_plane::pods(access).await?;
        let unready: Vec<_> = pods.iter().filter(|pod| !pod.ready).map(|pod| &pod.name).collect();
        ensure!(unready.is_empty(), "{unready:?} are not ready");
        Ok(Some(()))
    })
    .await?;
    control_plane_is_rolled_out(cluster)?;
    applications_are_rolled_out(cluster)
}

async fn drain(trial: &Trial, worker: &str) -> Result<()> {
    let flags = ["--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout=3m"];
    trial.cluster.kubectl(&[&["drain", worker], &flags[..]].concat())?;
    trial.cluster.kubectl(&["uncordon", worker])?;
    has_recovered(&trial.access, &trial.cluster).await
}

/// The worker stays silent until Kubernetes has noticed and the applications have recovered, so its return ends no pause.
async fn recovers_without(trial: &Trial, traffic: &Traffic, worker: &str) -> Result<()> {
    trial.cluster.kubectl(&["wait", "node", worker, "--for=condition=Ready=Unknown", "--timeout=2m"])?;
    traffic.recovers().await
}

async fn cut_off(trial: &Trial, traffic: &mut Traffic, worker: &str) -> Result<()> {
    let fault = Fault::NodeSilent { has_dns: has_dns_server(&trial.cluster, worker)? };
    let partition =
        traffic.cause(fault, "a worker is cut off", async { trial.cluster.nodes()?.cut_off(worker) }).await?;
    recovers_without(trial, traffic, worker).await?;
    drop(partition);
    has_recovered(&trial.access, &trial.cluster).await?;
    traffic.recovers().await
}

async fn lose_power(trial: &Trial, traffic: &mut Traffic, worker: &str, fault: impl Fn(bool) -> Fault) -> Result<()> {
    let (cluster, nodes) = (&trial.cluster, trial.cluster.nodes()?);
    let (before, fault) = (addresses_on(cluster, worker)?, fault(has_dns_server(cluster, worker)?));
    traffic.cause(fault, "a worker loses power", async { nodes.power_off(&[worker]) }).await?;
    recovers_without(trial, traffic, worker).await?;
    nodes.power_on(&[worker])?;
    wait_for(&format!("the replicas on {worker} have new addresses"), TIMEOUT, async || {
        let after = addresses_on(cluster, worker)?;
        Ok((after.len() == before.len() && after.iter().all(|one| !before.contains(one))).then_some(()))
    })
    .await?;
    has_recovered(&trial.access, cluster).await?;
    traffic.recovers().await
}

/// Only the sidecars with a lease recover from a silent node by themselves. The drain comes last, because it leaves two
/// replicas of placement on one node.
async fn workers_are_drained_cut_off_and_stopped_with_default_values() -> Result<()> {
    with_namespace("nodes-default", async |trial| {
        let [first, second] = WORKERS;
        spread_applications(&trial.cluster)?;
        for worker in WORKERS {
            ensure!(addresses_on(&trial.cluster, worker)?.len() == 2, "the replicas are not spread over the nodes");
        }
        let [.., newest] = RELEASES;
        let mut traffic = Traffic::begin(trial, vec![JobApp::with_actors(trial, newest).await?]).await?;
        cut_off(trial, &mut traffic, first).await?;
        lose_power(trial, &mut traffic, second, |has_dns| Fault::NodeSilent { has_dns }).await?;
        traffic.through(Fault::NodeDrained, "a worker is drained", drain(trial, first)).await?;
        traffic.end().await
    })
    .await
}

fn short_keepalives() -> Value {
    json!({ "dapr_sidecar_injector": { "tcpKeepalive": true } })
}

async fn a_worker_is_drained_and_one_is_stopped_with_ha_and_short_keepalives() -> Result<()> {
    with_namespace("nodes-production", async |trial| {
        spread_applications(&trial.cluster)?;
        let mut traffic = Traffic::of_all_sidecars(trial).await?;
        traffic.through(Fault::NodeDrained, "a worker is drained", drain(trial, WORKERS[0])).await?;
        lose_power(trial, &mut traffic, WORKERS[1], |has_dns| Fault::NodeSilent { has_dns }).await?;
        let sidecars = traffic.sidecars();
        let switch = worker_with_own_scheduler(trial, &sidecars);
        let worker = traffic.through(Fault::OwnSchedulerRolled, "each sidecar gets one scheduler", switch).await?;
        lose_power(trial, &mut traffic, &worker, |has_dns| Fault::OwnSchedulerSilent { has_dns }).await?;
        traffic.end().await
    })
    .await
}

/// Switches `oneReplicaPerSidecar` on, and returns a worker with the replica of one of these sidecars, preferably the last.
async fn worker_with_own_scheduler(trial: &Trial, sidecars: &[Sidecar]) -> Result<String> {
    replicas::set_one_replica_per_sidecar(&trial.cluster, short_keepalives(), true).await?;
    loop {
        for sidecar in sidecars.iter().rev() {
            let node = replicas::schedulers_of(trial, sidecar, 1).await?.remove(0).spec.and_then(|spec| spec.node_name);
            if let Some(worker) = node.filter(|node| node != CONTROL_PLANE) {
                return Ok(worker);
            }
        }
        // With new addresses, the replicas get other sidecars.
        compat::restart(&trial.cluster, &format!("statefulset/{SCHEDULER}"))?;
    }
}

/// Calls an actor every half second until it has answered ten times in a row. The applications restart too, so the calls
/// come from outside.
async fn actors_return(access: &Access, stopped: Instant) -> Result<()> {
    let (mut failed, mut in_a_row, mut pause) = (0, 0, Duration::ZERO);
    let touch = async || {
        let pod = access.pod_names(NAMESPACE, "order-processor").await?.pop().context("no pod")?;
        access.ask_json(port_of(&pod), "POST", "/actor/restarted/touch", None).await
    };
    wait_for("actors answer again", TIMEOUT, async || {
        let answer = timeout(Duration::from_secs(2), touch()).await.context("no answer in time").flatten();
        if answer.is_err() {
            (failed, in_a_row, pause) = (failed + 1, 0, stopped.elapsed());
        }
        in_a_row += answer.map(|_| 1)?;
        Ok((in_a_row == 10).then_some(()))
    })
    .await?;
    say(format!("actor: longest pause {pause:.1?}, {failed} calls failed"));
    ensure!(failed > 0, "the nodes did not stop");
    Ok(())
}

/// A job, a reminder and a workflow continue.
async fn all_nodes_restart() -> Result<()> {
    let (access, cluster) = (&Access::running().await?, &Cluster::current()?);
    let (load, id) = (Caller::of(access.clone()).await?, format!("restarted-{}", rand::random::<u32>()));
    load.start_reminder().await?;
    workflows::begin(access, NAMESPACE, &id).await?;
    jobs::schedule(access, &id, &json!({ "schedule": "@every 1s", "repeats": 900, "data": "often" })).await?;
    let (nodes, stopped, at) = (cluster.nodes()?, Instant::now(), now());
    nodes.power_off(&nodes::ALL)?;
    nodes.power_on(&nodes::ALL)?;
    actors_return(access, stopped).await?;
    let first = wait_for("the job is delivered again", TIMEOUT, async || {
        Ok(jobs::arrivals(access).await?.get(&id).and_then(|times| times.first().copied()))
    });
    say(format!("job: longest pause {} ms", first.await? - at));
    has_recovered(access, cluster).await?;
    let load = Caller::of(access.clone()).await?;
    load.wait_for_reminder(TIMEOUT).await?;
    workflows::end(access, NAMESPACE, &id).await?;
    load.stop_reminder().await?;
    load.works().await?;
    load.stop().await.map(drop)
}
