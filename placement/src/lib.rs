//! The placement service, which tells sidecars which hosts run which actor types. It runs the crate `actor_placement`
//! on a Raft log and ports of its own. Start reading in that crate. Its *hub* is the task that owns the placement
//! state, and its *readers* are the tasks that read the sidecars' streams.
//!
//! | task | owns | receives from | sends to | ends when |
//! |---|---|---|---|---|
//! | `placement.identity` | X.509 SVID, trust anchors | sentry | every task that uses TLS | stop |
//! | `placement.raft-*` | the member of Raft, see [`Tasks`](::raft::Tasks) | peers | peers | stop, Raft fails, the cluster is lost |
//! | `placement.leadership` | the current leader | Raft, upstream's placement | hub, service | stop |
//! | `placement.raft-server` | Raft port | peers | Raft | stop |
//! | `placement.stale-dns` | when a member's address last changed | Raft | the shutdown | stop |
//! | `placement.grpc` | gRPC port | sidecars | readers | stop, then at most 5 s |
//! | `placement.health`, `placement.metrics` | their ports | probes, scrapes | hub | stop |

#![allow(missing_docs, reason = "no other service uses this library")]

pub mod args;
mod diversion;
pub mod log_metrics;
pub mod raft;
mod stale_dns;
pub mod state;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ::raft::Credentials;
use actor_placement::clock::Clock;
use actor_placement::grpc::admission;
use actor_placement::hub::{Gate, HubParts};
use actor_placement::metrics::Metrics;
use axum::Router;
use grpc_server::Admission;
use identity::PeerRule;
use identity::server::Incoming;
use identity::workload::Host;
use runtime::health::Health;
use runtime::{BoxError, TaskSet, admin};
use tokio::net::TcpListener;
use tonic::service::Routes;

use crate::args::Config;
use crate::diversion::DNS_CACHE;
use crate::log_metrics::{Log, LogFile};
use crate::raft::Replica;
use crate::stale_dns::{Observed, StaleDns};

/// Timeout for transferring leadership, ending the streams and stopping Raft. In Kubernetes [`DNS_CACHE`] is added, and
/// the sum is below the chart's termination grace period of 60 s.
const SHUTDOWN: Duration = Duration::from_secs(20);

pub struct Placement {
    pub tasks: TaskSet,
    pub address: SocketAddr,
    pub health_address: SocketAddr,
    pub replica: Replica,
    pub metrics: Metrics,
    actors: actor_placement::Placement,
    stale_dns: Arc<StaleDns>,
}

/// Runs until SIGTERM or SIGINT, or until a task fails.
pub async fn run(config: Config) -> Result<(), BoxError> {
    // The same log line as in upstream.
    tracing::info!("Starting Dapr Placement Service -- version {} -- commit {}", runtime::VERSION, runtime::commit());
    let host = config.host;
    let Placement { tasks, replica, actors, stale_dns, .. } = start(config).await?;
    let stale_dns = (host == Host::Kubernetes).then_some(stale_dns);
    let leave = Box::pin(transfer_leadership(actors, replica.clone(), stale_dns.clone()));
    let limit = if host == Host::Kubernetes { DNS_CACHE + SHUTDOWN } else { SHUTDOWN };
    let outcome = tasks.until_shutdown_after(leave, limit).await;
    replica.node().shutdown().await;
    if let (Ok(()), Some(stale_dns)) = (&outcome, stale_dns) {
        stale_dns.keep_address().await;
    }
    Ok(outcome?)
}

/// First step of the shutdown: transfers leadership, ends the streams, and tells the other Raft members that this one
/// stops. In Kubernetes it first waits for kube-proxy and DNS caches to catch up.
async fn transfer_leadership(
    actors: actor_placement::Placement,
    replica: Replica,
    in_kubernetes: Option<Arc<StaleDns>>,
) {
    if let Some(stale_dns) = in_kubernetes {
        stale_dns.outlast().await;
    }
    actors.leave().await;
    replica.transfer_leadership().await;
    actors.hub.end_streams().await;
    replica.node().leave().await;
}

pub async fn start(config: Config) -> Result<Placement, BoxError> {
    let mut tasks = TaskSet::new();
    let health = Health::new();
    let admission = admission(config.workload.is_some(), config.keepalive).total(config.max_connections);
    let file = LogFile::new(config.replica.log_file());
    let (metrics, log) = serve_metrics(&mut tasks, &config, &health, &admission, &file).await?;

    let health_listener =
        admin::listen(&config.listen.health.healthz_listen_address, config.listen.health.healthz_port).await?;
    let health_address = health_listener.local_addr()?;
    let (identity, workload) = (config.replica.identity.clone(), config.workload.clone());
    let peers = Credentials::start(&mut tasks, "placement.identity", identity, workload, &health)?;
    let done = move |work, took| {
        log.done(work, took);
        file.written();
    };
    let (replica, raft_tasks, leadership) =
        Replica::start(config.replica.clone(), peers.security.clone(), done).await?;
    let member = replica.node().clone();
    health.member(move || member.is_ready());
    let (consensus, gate) = (replica.consensus().clone(), Gate::always_open());
    let parts = HubParts { gate, consensus, clock: Clock::start(), metrics: metrics.clone() };
    let actors = actor_placement::Placement::start(&mut tasks, config.hub, parts, config.workload.as_ref());
    actors.follow(&mut tasks, peers.clone());
    let routes = state::routes(actors.hub.clone(), replica.clone(), config.metadata_enabled);
    spawn_health(&mut tasks, health_listener, &health, routes);

    let grpc_up = health.target("placement-grpc-server");
    let listener = admin::listen(&config.listen.listen_address, config.port).await?;
    let address = listener.local_addr()?;
    // The same log line as in upstream, because test setups wait for it.
    tracing::info!("Placement service started on port {}", address.port());
    raft_tasks.spawn(&mut tasks, "placement");
    tasks.spawn("placement.leadership", |stop| leadership.run(stop));
    let routes = Routes::new(replica.node().service().into_server()).add_service(actors.links.clone().server());
    spawn_raft_port(&mut tasks, replica.clone(), routes, peers.clone(), &health);
    let stale_dns = StaleDns::new(replica.node().clone(), config.replica.discovery.own_ip);
    if config.host == Host::Kubernetes {
        tasks.spawn("placement.stale-dns", |stop| stale_dns.clone().run(stop));
    }
    let (service, security) = (Observed(actors.service.clone(), stale_dns.clone()), peers.security.clone());
    tasks.spawn("placement.grpc", |stop| {
        peers.when_ready(stop.clone(), async move {
            grpc_up.ready();
            let incoming = Incoming::new(listener, security.server(PeerRule::AnySpiffeId));
            grpc_server::serve(incoming, service, admission, stop).await
        })
    });
    Ok(Placement { tasks, address, health_address, replica, metrics, actors, stale_dns })
}

async fn serve_metrics(
    tasks: &mut TaskSet,
    config: &Config,
    health: &Health,
    admission: &Admission,
    file: &LogFile,
) -> Result<(Metrics, Log), BoxError> {
    let mut registry = runtime::metrics::registry(health);
    let metrics = Metrics::register(&mut registry);
    let log = Log::register(&mut registry);
    registry.sub_registry_with_prefix("dapr_placement").register_collector(Box::new(admission.clone()));
    registry.register_collector(Box::new(file.clone()));
    if let Some(port) = config.listen.metrics_port() {
        let listener = admin::listen(&config.listen.listen_address, port).await?;
        tasks.spawn("placement.metrics", |stop| admin::serve_metrics(listener, Arc::new(registry), stop));
    }
    Ok((metrics, log))
}

fn spawn_health(tasks: &mut TaskSet, listener: TcpListener, health: &Health, routes: Router) {
    let (health, up) = (health.clone(), health.target("healthz-server"));
    up.ready();
    tasks.spawn("placement.health", |stop| async move {
        let _up = up;
        admin::serve_health(listener, health, routes, stop).await
    });
}

fn spawn_raft_port(tasks: &mut TaskSet, replica: Replica, routes: Routes, peers: Credentials, health: &Health) {
    let targets = ["security-provider", "placement-raft-leadership"].map(|name| health.target(name));
    tasks.spawn("placement.raft-server", |stop| async move {
        let address = &replica.node().member().address;
        let Some(incoming) = peers.listen(address, &targets, &stop).await? else { return Ok(()) };
        replica.serve(routes, incoming, stop).await
    });
}
