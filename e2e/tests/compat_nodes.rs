//! Nodes fail while applications call actors, run workflows and get jobs. Each test prints the longest pauses and the
//! number of failed calls.
//!
//! Every node has a replica of placement, one of the scheduler, and a host of actors. The callers run on the
//! control-plane node.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::nodes::{self, CONTROL_PLANE, WORKERS};
use cluster::{Cluster, control_plane, wait_for};
use e2e::compat::schedules::{self, FOLLOWER_LOST, LEADER_LOST, Loss, now};
use e2e::compat::{change_values, control_plane_is_rolled_out, print_failure};
use e2e::quickstart::applications::{NAMESPACE, port_of};
use e2e::quickstart::load::Load;
use e2e::quickstart::{jobs, workflows};
use e2e::trial::{Trial, with_namespace};
use programs::progress::say;
use serde_json::json;
use time::OffsetDateTime;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

const RATE: u32 = 5;
const LIMIT: Duration = Duration::from_mins(5);
/// How long a worker is away: longer than any pause that is allowed, so that its return ends none.
const AWAY: Duration = Duration::from_secs(100);
/// Time within which actors work again while a worker is silent. Placement holds the actors of its sidecars for 30 s.
/// Other sidecars that used its replica need a Service to find another one.
const ACTORS_RETURN: Duration = Duration::from_millis(STILL_IN_SERVICES.unsigned_abs());
/// The same after a drain, in which every pod says that it stops.
const ACTORS_MOVE: Duration = Duration::from_secs(10);
/// Longest time in which a sidecar gets no answer from a silent replica, in milliseconds: it closes the connection
/// after 15 s, and then waits up to 20 s for a new one.
const UNANSWERED: i64 = 15_000 + 20_000;
/// Longest time in which Services, DNS among them, lead to a silent node: Kubernetes waits 50 s for it and looks every
/// 5 s. The last attempt to connect then takes 20 s, and the next one follows after a second.
const STILL_IN_SERVICES: i64 = 50_000 + 5_000 + 20_000 + 1_000;
/// Time within which invocations work again if the silent worker has a DNS server. Sidecars look the other application
/// up every 20 s. The acceptance manifests end such a call after 30 s, and then open their circuit breaker for 60 s.
const INVOCATIONS_RETURN: Duration = Duration::from_secs(55 + 30 + 60);

static TURN: Mutex<()> = Mutex::const_new(());

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Drain,
    PowerFailure,
    Partition,
}

impl Fault {
    /// Takes a worker away, and brings it back.
    async fn strike(self, cluster: &Cluster, worker: &str) -> Result<()> {
        let nodes = cluster.nodes()?;
        match self {
            Self::Drain => {
                let flags = ["--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout=3m"];
                let drained = cluster.kubectl(&[&["drain", worker], &flags[..]].concat());
                cluster.kubectl(&["uncordon", worker]).and(drained).map(drop)
            }
            Self::PowerFailure => {
                let before = addresses_on(cluster, worker)?;
                nodes.power_off(&[worker])?;
                sleep(AWAY).await;
                nodes.power_on(&[worker])?;
                wait_for(&format!("the replicas on {worker} have new addresses"), LIMIT, async || {
                    let after = addresses_on(cluster, worker)?;
                    Ok((after.len() == before.len() && after.iter().all(|one| !before.contains(one))).then_some(()))
                })
                .await
            }
            Self::Partition => {
                let _partition = nodes.cut_off(worker)?;
                sleep(AWAY).await;
                Ok(())
            }
        }
    }

    fn loss(self, at: i64) -> Loss {
        let (lists, actors) = (STILL_IN_SERVICES, STILL_IN_SERVICES);
        let silent = |event| Loss { event, at, deliveries: LEADER_LOST, answers: UNANSWERED, lists, actors };
        match self {
            Self::Drain => {
                Loss { event: "a worker was drained", at, deliveries: FOLLOWER_LOST, answers: 0, lists: 0, actors: 0 }
            }
            Self::PowerFailure => silent("a worker lost power"),
            Self::Partition => silent("a worker was cut off"),
        }
    }
}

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

/// Puts a pod of order-processor on each node, and payment-service on the control-plane node. Returns the load of the
/// pod there.
async fn spread_applications(access: &Access, cluster: &Cluster) -> Result<Load> {
    let spread = json!({
        "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": { "matchLabels": { "app": "order-processor" } }, "matchLabelKeys": ["pod-template-hash"],
    });
    // Without it, the test fails if the caller's replica of placement is on the worker.
    change_values(&json!({ "dapr_sidecar_injector": { "tcpKeepalive": true } })).await?;
    let pod = json!({ "topologySpreadConstraints": [spread] });
    let processor = json!({ "replicas": 3, "template": { "spec": pod } });
    let payment = json!({ "template": { "spec": { "nodeSelector": { "kubernetes.io/hostname": CONTROL_PLANE } } } });
    for (app, spec) in [("order-processor", processor), ("payment-service", payment)] {
        let patch = json!({ "spec": spec }).to_string();
        cluster.kubectl(&["patch", "deploy", app, "--namespace", NAMESPACE, "--type=merge", "--patch", &patch])?;
    }
    // Pods from an earlier run may have the same template, but lack the sysctls.
    cluster.kubectl(&["rollout", "restart", "deploy/order-processor", "--namespace", NAMESPACE])?;
    applications_are_rolled_out(cluster)?;
    let pods = access.pods(NAMESPACE, "order-processor").await?.into_iter();
    let mut here =
        pods.filter(|pod| pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()) == Some(CONTROL_PLANE));
    let caller = here.next().and_then(|pod| pod.metadata.name).context("no caller is on the control-plane node")?;
    Ok(Load::in_pod(access.clone(), caller))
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
    wait_for("nodes and control plane are ready", LIMIT, async || {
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

/// Nothing is lost, and only calls that need the worker's actors or its DNS server fail, for a limited time.
async fn survives(trial: &Trial, fault: Fault, worker: &str) -> Result<()> {
    let (access, cluster) = (&trial.access, &trial.cluster);
    let load = spread_applications(access, cluster).await?;
    load.start_without_failures(RATE).await?;
    let applications = schedules::start(trial).await?;
    let loses_dns = fault != Fault::Drain && has_dns_server(cluster, worker)?;
    let (loss, began, clock) = (fault.loss(now()), OffsetDateTime::now_utc(), Instant::now());
    say(format!("{fault:?} of {worker}"));
    fault.strike(cluster, worker).await?;
    let back = OffsetDateTime::now_utc();
    has_recovered(access, cluster).await?;
    say(format!("{worker} and its pods are ready {:.0?} after the fault", clock.elapsed()));
    let arrived = schedules::have_lost_nothing(&applications, &[loss]).await;
    let expected = u64::from(RATE) * clock.elapsed().as_secs() * 8 / 10;
    load.stop().await?;
    load.print().await?;
    let actors = match fault {
        Fault::Drain => began..=back + ACTORS_MOVE,
        Fault::PowerFailure | Fault::Partition => began..=began + ACTORS_RETURN,
    };
    for (kind, tally) in load.tallies().await? {
        let allowed = match kind.as_str() {
            "actor" => Some(actors.clone()),
            "invoke" if loses_dns => Some(began..=began + INVOCATIONS_RETURN),
            _ => None,
        };
        tally.check(&kind, expected, allowed.as_slice())?;
    }
    arrived
}

async fn with_fault(namespace: &'static str, fault: Fault, worker: &str) -> Result<()> {
    let _turn = TURN.lock().await;
    with_namespace(namespace, async |trial| {
        let outcome = Box::pin(survives(trial, fault, worker)).await;
        outcome.inspect_err(|failure| print_failure(&trial.cluster, failure))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "drains a worker: run `make test-compat`"]
async fn a_worker_is_drained() -> Result<()> {
    with_fault("node-drained", Fault::Drain, WORKERS[0]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "stops a worker: run `make test-compat`"]
async fn a_worker_is_stopped_and_returns_with_new_addresses() -> Result<()> {
    with_fault("node-stopped", Fault::PowerFailure, WORKERS[1]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cuts a worker off: run `make test-compat`"]
async fn a_worker_is_cut_off() -> Result<()> {
    with_fault("node-cut-off", Fault::Partition, WORKERS[0]).await
}

/// Calls an actor every half second until it has answered ten times in a row. The applications restart too, so the calls
/// come from outside.
async fn actors_return(access: &Access, stopped: Instant) -> Result<()> {
    let (mut failed, mut in_a_row, mut pause) = (0, 0, Duration::ZERO);
    let touch = async || {
        let pod = access.pod_names(NAMESPACE, "order-processor").await?.pop().context("no pod")?;
        access.ask_json(port_of(&pod), "POST", "/actor/restarted/touch", None).await
    };
    wait_for("actors answer again", LIMIT, async || {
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
async fn survives_a_restart(access: &Access, cluster: &Cluster) -> Result<()> {
    let (load, id) = (Load::of(access.clone()).await?, format!("restarted-{}", rand::random::<u32>()));
    load.start_without_failures(RATE).await?;
    load.start_reminder().await?;
    workflows::begin(access, &id).await?;
    jobs::schedule(access, &id, &json!({ "schedule": "@every 1s", "repeats": 900, "data": "often" })).await?;
    let (nodes, stopped, at) = (cluster.nodes()?, Instant::now(), now());
    nodes.power_off(&nodes::ALL)?;
    nodes.power_on(&nodes::ALL)?;
    actors_return(access, stopped).await?;
    let first = wait_for("the job is delivered again", LIMIT, async || {
        Ok(jobs::arrivals(access).await?.get(&id).and_then(|times| times.first().copied()))
    });
    say(format!("job: longest pause {} ms", first.await? - at));
    has_recovered(access, cluster).await?;
    let load = Load::of(access.clone()).await?;
    load.wait_for_reminder(LIMIT).await?;
    workflows::end(access, &id).await?;
    load.stop_reminder().await?;
    load.start_without_failures(RATE).await?;
    load.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "restarts all nodes: run `make test-compat`"]
async fn all_nodes_restart() -> Result<()> {
    let _turn = TURN.lock().await;
    let (access, cluster) = (Access::running().await?, Cluster::current()?);
    survives_a_restart(&access, &cluster).await.inspect_err(|failure| print_failure(&cluster, failure))
}
