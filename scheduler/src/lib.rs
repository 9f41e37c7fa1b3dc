//! The scheduler: stores jobs and reminders, and delivers each on a stream of a sidecar when it is due.
//!
//! Read [`core`] first: it makes the decisions about jobs and deliveries, and does no I/O.
//! `docs/adr/0003-scheduler-core.md` has the reasons.
//!
//! | task | owns | receives from | sends to | ends when |
//! |---|---|---|---|---|
//! | `scheduler.identity` | SVID, anchors | sentry | every task that uses TLS | stop |
//! | `scheduler.raft-*` | the member of Raft, see [`raft::Tasks`] | other replicas | hub, requests | stop, Raft fails, the cluster is lost |
//! | `scheduler.peers` | the port for other replicas | other replicas | Raft, hub | stop |
//! | `scheduler.uplink` | the link to the leader | the leader | hub | stop |
//! | `scheduler.takeover` | jobs that upstream's scheduler left | the folders of all replicas | Raft | stop |
//! | `scheduler.upkeep` | free space on the volume, unused parts of large jobs | time | Raft, hub | stop |
//! | `scheduler.timekeeping` | recovery from wrong clocks on the leader | time | Raft, hub | stop |
//! | `scheduler.verify`, `scheduler.repair` | damage, see [`repair`] | the files, `scheduler repair` | the leader | stop, the process must start again |
//! | `scheduler.hub` | streams, and all decisions while this replica leads | sidecars, links, Raft, time | streams, links, Raft | stop; ends all streams |
//! | `scheduler.grpc` | the port for sidecars | sidecars | hub, the leader | stop, then at most 5 s |
//! | `scheduler.namespaces` | clean-up of deleted namespaces, in Kubernetes | API server | hub | stop |
//! | `scheduler.undelivered` | the count of due jobs without a stream | hub, time | metrics | stop |
//! | `scheduler.arrivals` | estimates of when jobs were stored | time | `kubectl dapr` | stop |
//! | `scheduler.placement-*`, `placement.*` | actor placement, see [`actors`] | sidecars, Raft, API server | sidecars, Raft, hub | stop |
//! | `scheduler.cli` | the port for `dapr scheduler` and backups | the CLI | hub, the leader | stop |
//! | `scheduler.health`, `scheduler.metrics` | their ports | probes, scrapes | | stop |

#![allow(missing_docs, reason = "no other service uses this library")]

pub mod actors;
pub mod args;
pub mod backup;
pub mod core;
pub mod grpc;
pub mod hub;
mod inspection;
pub mod job_store;
pub mod kv;
pub mod metrics;
pub mod namespaces;
pub mod repair;
pub mod replica;
pub mod storage;
pub mod takeover;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use actor_placement::Placement;
use grpc_server::Admission;
use identity::PeerRule;
use identity::server::Incoming;
use raft::{Credentials, Faults, Node, Origin, PeerService};
use runtime::health::{Health, Target};
use runtime::metrics::Registry;
use runtime::{BoxError, CancellationToken, TaskError, TaskSet, admin};
use tokio::net::TcpListener;
use tokio::time::sleep;
use tonic::service::Routes;

use crate::actors::{Actors, Surroundings};
use crate::args::Config;
use crate::backup::BackupService;
use crate::grpc::{Assigner, LeaderClient, LeaderService, SidecarServer, SidecarService};
use crate::hub::{Hub, HubHandle, HubParts, LinksService, UplinkTask};
use crate::inspection::Inspector;
use crate::job_store::JobStore;
use crate::metrics::Metrics;
use crate::metrics::backlog::Backlog;
use crate::namespaces::NamespacesTask;
use crate::repair::{RepairService, RepairTask, Restart};
use crate::replica::Replica;
use crate::replica::opening::{Opened, Opening};
use crate::replica::stopping::AddressFate;
use crate::storage::limits::Limits;
use crate::storage::paths::{STORE_FILE, UPSTREAM_FOLDER};
use crate::takeover::{TakeoverTask, UpstreamFolder};

/// Time limit for a shutdown, which covers the last delivery results, the leadership transfer, and closing all streams.
/// It is below the 15 s that sidecars expect. In Kubernetes, the time to wait for other replicas during a scale-down is
/// added to it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(14);
/// Interval of HTTP/2 keepalive PINGs, as in upstream. A sidecar that gets PINGs this often sends none itself.
const PING_INTERVAL: Duration = Duration::from_secs(3);
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new connection may stay without a request. Sidecars connect to all replicas at once, but may first use a
/// connection much later. They close an unused one themselves after half an hour.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_hours(1);
/// Maximum number of concurrent calls on one connection. A workflow may schedule hundreds of reminders at once.
const CALLS_PER_CONNECTION: u32 = 256;
/// Maximum number of concurrent calls and streams on all connections, not counting `FREE_CALLS`. One namespace may use
/// two thirds of them, which is ten for each of 12,000 sidecars.
const CALLS: usize = 196_608;
/// Number of calls and streams per connection that do not count against `CALLS`. A connection for jobs has one stream,
/// and a second one while the sidecar replaces it.
const FREE_CALLS: usize = 4;
/// Maximum number of connections with one identity from one address. It allows five for each of 128 sidecars, which is
/// as many sidecars as the other services accept.
const CONNECTIONS_PER_PEER: usize = 640;
/// Maximum number of connections from one address without mTLS. It is higher because all sidecars of a machine then
/// count as one peer.
const CONNECTIONS_PER_ADDRESS: usize = 8192;

/// A running scheduler. The public fields give tests access to its parts.
pub struct Scheduler {
    pub tasks: TaskSet,
    /// Address of the gRPC server.
    pub address: SocketAddr,
    pub health_address: SocketAddr,
    pub node: Node,
    pub jobs: JobStore,
    pub hub: HubHandle,
    pub placement: Placement,
    serving: Arc<Target>,
    faults: Faults,
    origin: Origin,
}

/// Runs the scheduler until a signal arrives or a task fails. If the store has failed or is being repaired, the process
/// restarts in place instead of returning, unless a signal has asked it to stop.
pub async fn run(config: Config) -> Result<(), BoxError> {
    tracing::info!("Starting Dapr Scheduler Service -- version {} -- commit {}", runtime::VERSION, runtime::commit());
    runtime::refuse_root(config.root_allowed)?;
    let (kube, synced_before) = (config.kube.clone(), config.synced);
    let limit =
        if kube.is_some() { SHUTDOWN_TIMEOUT + replica::scaling::OTHERS_LEAVE_TIMEOUT } else { SHUTDOWN_TIMEOUT };
    let has_pod_address = kube.is_some() && config.broadcast.given.is_none();
    let address = if has_pod_address { AddressFate::Vanishes } else { AddressFate::Stays };
    let started = start(config).await.map_err(|error| fatal(&error))?;
    let Scheduler { tasks, node, hub, placement, serving, faults, origin, .. } = started;
    let (leaving, is_stopped) = (node.clone(), &AtomicBool::new(false));
    let leave = async move {
        is_stopped.store(true, Ordering::Relaxed);
        if let Some(kube) = &kube {
            tokio::join!(replica::scaling::let_others_leave(kube, &leaving), sleep(runtime::PROXY_DELAY));
        }
        serving.not_ready();
        replica::stopping::leave(&leaving, &hub, Some(&placement), address).await;
    };
    let outcome = tasks.until_shutdown_after(Box::pin(leave), limit).await;
    node.close().await;
    let Err(error) = outcome else { return Ok(()) };
    let Some(restart) = restart_after(&error, &faults).filter(|_| !is_stopped.load(Ordering::Relaxed)) else {
        return Err(error.into());
    };
    // `synced` is the index of the last log entry on disk. A process that ran on a placeholder instead of its store has
    // written none, so it passes on the index that it was started with.
    let synced = if origin == Origin::StandIn { synced_before } else { node.synced() };
    Err(format!("cannot restart the process ({restart}): {}", restart.exec(synced)).into())
}

/// Returns the reason to restart the process in place, if a task has ended because of the store. Otherwise `None`.
fn restart_after(error: &TaskError, faults: &Faults) -> Option<Restart> {
    match error {
        TaskError::Failed { source, .. } if source.is::<Restart>() => source.downcast_ref().cloned(),
        TaskError::SecondSignal | TaskError::Signals(_) => None,
        _ => Restart::after(faults)
            .inspect(|_| tracing::error!(error = runtime::error_chain(error), "the store has failed")),
    }
}

/// Binds everything and starts every task.
pub async fn start(config: Config) -> Result<Scheduler, BoxError> {
    Box::pin(start_tasks(config)).await
}

async fn start_tasks(config: Config) -> Result<Scheduler, BoxError> {
    let mut tasks = TaskSet::new();
    let health = Health::new();
    let mut registry = runtime::metrics::registry(&health);
    let metrics = Metrics::register(&mut registry);
    let (actors, admission) = (Actors::new(&config, &mut registry), admission(&config));
    registry.sub_registry_with_prefix("dapr_scheduler").register_collector(Box::new(admission.clone()));
    let targets = ["security-provider", "scheduler-etcd-embed"].map(|name| health.target(name));
    let serving = Arc::new(health.target("scheduler-server"));
    let backlog = spawn_metrics(&mut tasks, &config, registry).await?;
    let probes = &config.listen.health;
    let health_listener = admin::listen(&probes.healthz_listen_address, probes.healthz_port).await?;
    let health_address = health_listener.local_addr()?;

    let (listener, address) = listen(&config).await?;
    let advertised: Arc<str> = config.broadcast.clone().address(&config.listen.listen_address, address.port())?.into();
    let (identity, workload) = (config.identity.clone(), config.workload.clone());
    let peers = Credentials::start(&mut tasks, "scheduler.identity", identity, workload, &health)?;

    let limits = Limits::new(&config.store.folder.join(STORE_FILE), config.store.quotas, config.store.max_job_size);
    let folder = UpstreamFolder::new(&config.store.folder.join(UPSTREAM_FOLDER), limits.takeover());
    let opening = Opening { config: &config, peers: &peers, limits: &limits, metrics: &metrics };
    let Opened { replica, store, origin, tasks: raft_tasks } = opening.open().await?;
    backlog.open(&replica);
    spawn_health(&mut tasks, health_listener, &health, replica.clone(), limits.clone());
    let (hub, hub_handle) = Hub::new(HubParts {
        replica: replica.clone(),
        address: advertised.clone(),
        configured_replicas: config.store.members.len(),
        one_replica_per_sidecar: config.one_replica_per_sidecar,
        offer: actors.offer(),
        limits: limits.clone(),
        metrics: metrics.clone(),
    });
    tasks.spawn("scheduler.hub", |stop| hub.run(stop));
    let jobs = JobStore::new(replica.clone(), hub_handle.clone(), limits);
    spawn_upkeep(&mut tasks, &replica, &jobs, &hub_handle, &metrics);
    let (sidecars, hosts) = (actors.sidecars.clone(), hub_handle.hosts());
    let assigner = config.one_replica_per_sidecar.then(|| Assigner::new(advertised.clone()));
    let around = Surroundings { replica: replica.clone(), peers: peers.clone(), address: advertised, hosts };
    let placement = actors.start(&mut tasks, &config, around, &admission).await?;

    let leader = LeaderClient::new(jobs.clone(), replica.node.clone(), peers.clone());
    let routes = peer_routes(replica.node.service(), &leader, &hub_handle, &folder);
    let routes = routes.add_service(placement.links.clone().server());
    spawn_peers(&mut tasks, routes, &replica.node, peers.clone(), targets);
    spawn_raft(&mut tasks, replica.node.clone(), raft_tasks, peers.clone(), hub_handle.clone());
    let options = config.store.clone();
    let takeover =
        TakeoverTask { replica: replica.clone(), folder, options, peers: peers.clone(), metrics: metrics.clone() };
    tasks.spawn("scheduler.takeover", |stop| takeover.run(stop));

    spawn_namespaces(&mut tasks, &config, &health, jobs.clone()).await?;
    let repairs = RepairParts { replica: replica.clone(), store, origin, hub: hub_handle.clone() };
    spawn_cli(&mut tasks, &config, &leader, repairs, placement.clone()).await?;
    let service =
        SidecarService::new(leader, hub_handle.clone(), config.workload.is_some(), metrics).with_assigner(assigner);
    let placing = config.placement.is_enabled.then(|| placement.service.clone());
    let server = SidecarServer::new(service.with_sidecars(sidecars), placing, config.store.max_job_size);
    tasks.spawn("scheduler.grpc", |stop| serve_sidecars((listener, admission), server, peers, serving.clone(), stop));
    let Replica { node, faults, .. } = replica;
    Ok(Scheduler { tasks, address, health_address, node, jobs, hub: hub_handle, placement, serving, faults, origin })
}

/// Wraps a startup error in upstream's wording. Upstream's tests wait for this text, and for the texts in [`listen`].
fn fatal(error: &BoxError) -> BoxError {
    format!("Fatal error running scheduler: {}", runtime::error_chain(&**error)).into()
}

async fn listen(config: &Config) -> Result<(TcpListener, SocketAddr), BoxError> {
    let listener = admin::listen(&config.listen.listen_address, config.port).await;
    let listener = listener
        .map_err(|error| format!("could not listen on port {}: {}", config.port, runtime::error_chain(&error)))?;
    let address = listener.local_addr()?;
    tracing::info!("Dapr Scheduler listening on {address}");
    Ok((listener, address))
}

/// Serves the port for sidecars once there is a certificate, or at once without mTLS.
async fn serve_sidecars(
    (listener, admission): (TcpListener, Admission),
    server: SidecarServer,
    peers: Credentials,
    up: Arc<Target>,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let serve = async {
        up.ready();
        let incoming = Incoming::new(listener, peers.security.server(PeerRule::AnySpiffeId)).on_handshake_threads();
        grpc_server::serve(incoming, server, admission, stop.clone()).await
    };
    peers.clone().when_ready(stop.clone(), serve).await
}

async fn spawn_metrics(tasks: &mut TaskSet, config: &Config, registry: Registry) -> Result<Arc<Backlog>, BoxError> {
    let backlog = Arc::<Backlog>::default();
    if let Some(port) = config.listen.metrics_port() {
        let listener = admin::listen(&config.listen.listen_address, port).await?;
        let routes = if config.serve_backlog { backlog.routes() } else { Backlog::closed() };
        tasks
            .spawn("scheduler.metrics", |stop| admin::serve_metrics_beside(listener, Arc::new(registry), routes, stop));
    }
    Ok(backlog)
}

fn spawn_upkeep(tasks: &mut TaskSet, replica: &Replica, jobs: &JobStore, hub: &HubHandle, metrics: &Metrics) {
    tasks.spawn("scheduler.upkeep", |stop| storage::upkeep::run(replica.clone(), jobs.clone(), stop));
    tasks.spawn("scheduler.timekeeping", |stop| replica::clock_skew::run(replica.clone(), jobs.clone(), stop));
    metrics.health.last_repair.set(repair::last_repair(jobs.limits().store()).map_or(0, jiff::Timestamp::as_second));
    tasks.spawn("scheduler.undelivered", |stop| {
        metrics::undelivered::run(replica.clone(), hub.clone(), metrics.clone(), stop)
    });
}

fn spawn_health(tasks: &mut TaskSet, listener: TcpListener, health: &Health, replica: Replica, limits: Limits) {
    let member = replica.node.clone();
    health.member(move || member.is_ready());
    let (health, up) = (health.clone(), health.target("healthz-server"));
    up.ready();
    tasks.spawn("scheduler.health", |stop| async move {
        let _up = up;
        admin::serve_health(listener, health, replica::readiness::routes(replica, limits), stop).await
    });
}

fn spawn_peers(tasks: &mut TaskSet, routes: Routes, node: &Node, credentials: Credentials, targets: [Target; 2]) {
    let own = node.member().address.clone();
    tasks.spawn("scheduler.peers", |stop| async move {
        let Some(incoming) = credentials.listen(&own, &targets, &stop).await? else { return Ok(()) };
        raft::serve(routes, incoming, stop).await
    });
}

/// The services for other replicas, and for the pods that make backups.
fn peer_routes(raft: PeerService, leader: &LeaderClient, hub: &HubHandle, folder: &UpstreamFolder) -> Routes {
    let jobs = leader.jobs();
    Routes::new(raft.into_server())
        .add_service(BackupService::server(leader.clone()))
        .add_service(LeaderService::server(jobs.clone()))
        .add_service(LeaderService::stream_server(jobs.clone()))
        .add_service(LinksService::server(hub.clone()))
        .add_service(kv::leader_server(jobs.clone()))
        .add_service(folder.clone().server())
}

/// Starts the task that deletes the jobs of deleted namespaces. Does nothing outside of Kubernetes.
async fn spawn_namespaces(
    tasks: &mut TaskSet,
    config: &Config,
    health: &Health,
    jobs: JobStore,
) -> Result<(), BoxError> {
    if let Some(kube) = &config.kube {
        let task = NamespacesTask::new(runtime::kube_client_without_retries(kube, "scheduler").await?, jobs);
        let up = health.target("scheduler-controller");
        tasks.spawn("scheduler.namespaces", |stop| task.run(up, stop));
    }
    Ok(())
}

struct RepairParts {
    replica: Replica,
    store: raft::Store,
    origin: raft::Origin,
    hub: HubHandle,
}

/// Starts the port for the `dapr` CLI, `kubectl dapr` and this binary's own commands. Also starts the tasks that verify
/// and repair the store, and the one that samples when jobs were stored.
async fn spawn_cli(
    tasks: &mut TaskSet,
    config: &Config,
    leader: &LeaderClient,
    parts: RepairParts,
    placement: Placement,
) -> Result<(), BoxError> {
    let (repairs, calls) = RepairService::server();
    tasks.spawn("scheduler.verify", |stop| repair::verify::run(parts.replica.clone(), parts.store.clone(), stop));
    let RepairParts { replica, store, origin, hub } = parts;
    let inspector = Inspector::new(replica.clone(), hub.clone());
    tasks.spawn("scheduler.arrivals", |stop| inspector.clone().note_arrivals(stop));
    let (restart, is_automatic, limits) =
        (config.restart.clone(), config.store.auto_repair, leader.jobs().limits().clone());
    let task =
        RepairTask { replica, store, origin, restart, is_automatic, hub, placement: Some(placement), limits, calls };
    tasks.spawn("scheduler.repair", |stop| task.run(stop));
    let listener = admin::listen(&config.cli_address, config.cli_port).await?;
    let routes = Routes::new(kv::KvProxy::server(leader.clone())).add_service(repairs);
    let routes = routes.add_service(BackupService::server(leader.clone())).add_service(inspector.server());
    tasks.spawn("scheduler.cli", |stop| raft::serve(routes, Incoming::new(listener, None), stop));
    Ok(())
}

fn admission(config: &Config) -> Admission {
    let per_peer = if config.workload.is_some() { CONNECTIONS_PER_PEER } else { CONNECTIONS_PER_ADDRESS };
    Admission::default()
        .total(config.max_connections)
        .per_peer(per_peer)
        .keepalive(PING_INTERVAL, PING_TIMEOUT)
        .first_request(FIRST_REQUEST_TIMEOUT)
        .streams(CALLS_PER_CONNECTION)
        .requests(CALLS, FREE_CALLS)
        .with_bursts(&grpc::REQUEST_STREAMS)
        // One namespace may use two thirds of this limit on partly received requests, so the limit is 1.5 times the
        // memory budget of a namespace.
        .request_bytes(grpc::budget_for(config.store.max_job_size) / 2 * 3)
}

fn spawn_raft(tasks: &mut TaskSet, node: Node, raft_tasks: raft::Tasks, peers: Credentials, hub: HubHandle) {
    let uplink = UplinkTask::new(node, peers, hub);
    tasks.spawn("scheduler.uplink", |stop| uplink.run(stop));
    raft_tasks.with_campaigns().spawn(tasks, "scheduler");
}
