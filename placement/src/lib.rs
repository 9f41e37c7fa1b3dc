//! Actor placement. Each sidecar keeps one stream to a replica and reports its actor types. In rounds, all sidecars get
//! the table of hosts and their types.
//!
//! Start reading at [`core`], which makes all decisions and does no I/O.
//!
//! | task | owns | receives from | sends to | ends when |
//! |---|---|---|---|---|
//! | `placement.identity` | X.509 SVID, trust anchors | sentry | every task that uses TLS | stop |
//! | `placement.raft-leadership` | the current leader | Raft | hub, service | stop, Raft fails or is silent for 30 s |
//! | `placement.raft-membership` | founding and joining a cluster, addresses of peers | peers | Raft | stop, the cluster is lost |
//! | `placement.raft-candidacy` | no election while a majority has a leader | peers | Raft | stop |
//! | `placement.raft-departed` | removal of lost members | Raft | Raft | stop |
//! | `placement.raft-server` | Raft port | peers | Raft | stop |
//! | `placement.links` | links of followers | followers | hub | stop |
//! | `placement.uplink` | the link to the leader | the leader | hub | stop |
//! | `placement.hub` | state machines, queues of streams | readers, links, Raft, time | streams, links, Raft | stop |
//! | `placement.readers` | readers of streams | sidecars | hub | stop |
//! | `placement.grpc` | gRPC port | sidecars | readers | stop, then at most 5 s |
//! | `placement.health`, `placement.metrics` | their ports | probes, scrapes | hub | stop |

#![allow(missing_docs, reason = "no other service uses this library")]

pub mod args;
pub mod clock;
pub mod core;
pub mod grpc;
pub mod hub;
pub mod link;
pub mod metrics;
pub mod outbox;
mod ports;
pub mod raft;
mod readers;
pub mod state;
pub mod status;
pub mod wire;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use grpc_server::Admission;
use identity::Security;
use runtime::health::Health;
use runtime::{BoxError, CancellationToken, TaskSet, admin};
use tokio::net::TcpListener;

use crate::args::Config;
use crate::clock::Clock;
use crate::grpc::{PlacementService, ServiceOptions};
use crate::hub::{Hub, HubHandle, HubParts, Input};
use crate::link::{LinksTask, UplinkTask};
use crate::metrics::{LogFile, Metrics};
use crate::ports::{GrpcPort, RaftPort};
use crate::raft::{MembershipTask, Replica, ReplicaTasks, node_id};

/// Time to hand leadership over, end the streams and stop Raft; below the 30 s of Kubernetes.
const SHUTDOWN: Duration = Duration::from_secs(20);
/// Streams of one connection with mTLS. A sidecar has one, and a second one while it reconnects. Each may hold an
/// incomplete message in memory.
const STREAMS: u32 = 8;
/// Connections of one address without mTLS, where all sidecars behind one address count as one peer.
const CONNECTIONS_PER_ADDRESS: usize = 8192;
/// Streams of all connections, except the free ones. A namespace or, without mTLS, an address can have two thirds of
/// them. A namespace may have fewer, but that is known only after the first message. [`STREAMS`] cannot apply without
/// mTLS, because a service mesh may put the streams of many sidecars on one connection.
const ALL_STREAMS: usize = 49_152;
/// Free streams of each connection, as many as a sidecar has.
const FREE_STREAMS: usize = 2;

pub struct Placement {
    pub tasks: TaskSet,
    pub address: SocketAddr,
    pub health_address: SocketAddr,
    pub replica: Replica,
    pub metrics: Metrics,
    hub: HubHandle,
    service: PlacementService,
}

/// Runs until SIGTERM or SIGINT.
pub async fn run(config: Config) -> Result<(), BoxError> {
    // Upstream's text.
    tracing::info!("Starting Dapr Placement Service -- version {} -- commit unknown", runtime::VERSION);
    let placement = start(config).await?;
    let Placement { tasks, replica, hub, service, .. } = placement;
    let leave = hand_over(hub, service, replica.clone());
    let outcome = tasks.until_shutdown_after(leave, SHUTDOWN).await;
    replica.shutdown().await;
    Ok(outcome?)
}

/// Hands leadership over before any stream ends, and tells the other members that this one stops.
async fn hand_over(hub: HubHandle, service: PlacementService, replica: Replica) {
    service.leave();
    hub.send(Input::Leave).await;
    replica.hand_over().await;
    replica.leave().await;
}

pub async fn start(config: Config) -> Result<Placement, BoxError> {
    let mut tasks = TaskSet::new();
    let health = Health::new();
    let (admission, file) = (admission(&config), LogFile::new(config.replica.log_file()));
    let metrics = serve_metrics(&mut tasks, &config, &health, &admission, &file).await?;

    let health_listener = admin::listen("", config.healthz_port).await?;
    let health_address = health_listener.local_addr()?;
    let (security, identity_task) = Security::start(config.workload.clone())?;
    let own = security.clone();
    health.certificate(move || own.not_after());
    tasks.spawn("placement.identity", |stop| async move { Ok(identity_task.run(stop).await?) });
    let log = metrics.log.clone();
    let done = move |work, took| {
        log.done(work, took);
        file.written();
    };
    let (replica, replica_tasks) = Replica::start(config.replica.clone(), security.clone(), done).await?;
    let member = replica.node();
    health.member(move || member.is_ready());
    let parts = HubParts { replica: replica.clone(), clock: Clock::start(), metrics: metrics.clone() };
    let (hub, handle) = Hub::new(config.hub, parts);
    let routes = state::routes(handle.clone(), replica.clone(), config.metadata_enabled);
    spawn_health(&mut tasks, health_listener, &health, routes);

    let secure = health.target("security-provider");
    let raft_up = health.target("placement-raft-leadership");
    let grpc_up = health.target("placement-grpc-server");
    let listener = admin::listen(&config.listen_address, config.port).await?;
    let address = listener.local_addr()?;
    tasks.spawn("placement.hub", |stop| hub.run(stop));
    let (links_task, links) = LinksTask::new(handle.clone(), replica.leadership());
    tasks.spawn("placement.links", |stop| links_task.run(stop));
    let identity = config.replica.identity.clone();
    let uplink = UplinkTask::new(replica.node(), security.clone(), identity, handle.clone());
    tasks.spawn("placement.uplink", |stop| uplink.run(stop));
    let ReplicaTasks { leadership, membership, candidacy, departed, server } = replica_tasks;
    tasks.spawn("placement.raft-leadership", |stop| leadership.run(stop));
    tasks.spawn("placement.raft-candidacy", |stop| candidacy.run(stop));
    tasks.spawn("placement.raft-departed", |stop| departed.run(stop));
    let waiting = security.clone();
    tasks.spawn("placement.raft-membership", |stop| join_cluster(membership, waiting, stop));
    let raft_port = RaftPort {
        address: replica.address().to_owned(),
        server: server.with(links.routes()),
        security: security.clone(),
        identity: config.replica.identity,
        secure,
        up: raft_up,
    };
    tasks.spawn("placement.raft-server", |stop| raft_port.run(stop));
    let (node, mtls) = (config.replica.id, config.workload.is_some());
    let service = ServiceOptions { replica: node_id(&node), node, mtls };
    let (service, readers) = PlacementService::new(service, handle.clone(), metrics.refused.clone());
    tasks.spawn("placement.readers", |stop| readers.run(stop));
    let grpc_port = GrpcPort { listener, service: service.clone(), security, admission, up: grpc_up };
    tasks.spawn("placement.grpc", |stop| grpc_port.run(stop));
    Ok(Placement { tasks, address, health_address, replica, metrics, hub: handle, service })
}

async fn serve_metrics(
    tasks: &mut TaskSet,
    config: &Config,
    health: &Health,
    admission: &Admission,
    file: &LogFile,
) -> Result<Metrics, BoxError> {
    let mut registry = runtime::metrics::registry(health);
    let metrics = Metrics::register(&mut registry);
    registry.sub_registry_with_prefix("dapr_placement").register_collector(Box::new(admission.clone()));
    registry.register_collector(Box::new(file.clone()));
    if let Some(port) = config.metrics_port {
        let listener = admin::listen(&config.listen_address, port).await?;
        tasks.spawn("placement.metrics", |stop| admin::serve_metrics(listener, Arc::new(registry), stop));
    }
    Ok(metrics)
}

fn spawn_health(tasks: &mut TaskSet, listener: TcpListener, health: &Health, routes: Router) {
    let (health, up) = (health.clone(), health.target("healthz-server"));
    up.ready();
    tasks.spawn("placement.health", |stop| async move {
        let _up = up;
        admin::serve_health(listener, health, routes, stop).await
    });
}

fn admission(config: &Config) -> Admission {
    let (every, timeout) = config.keepalive;
    let admission = Admission::default().keepalive(every, timeout).requests(ALL_STREAMS, FREE_STREAMS);
    if config.workload.is_some() { admission.streams(STREAMS) } else { admission.per_peer(CONNECTIONS_PER_ADDRESS) }
}

/// Raft sends no messages before the identity is available.
async fn join_cluster(membership: MembershipTask, security: Security, stop: CancellationToken) -> Result<(), BoxError> {
    tokio::select! {
        biased;
        () = stop.cancelled() => return Ok(()),
        ready = security.ready() => ready?,
    }
    membership.run(stop).await
}
