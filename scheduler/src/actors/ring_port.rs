//! Serves the protocol of the placement service (the *ring* protocol) on a separate port, for sidecars before Dapr
//! 1.19. Those sidecars accept only the placement service's identity, so this port has a certificate of its own.

use std::sync::Arc;
use std::time::Duration;

use actor_placement::grpc::{KEEPALIVE, PlacementService, admission};
use grpc_server::Admission;
use grpc_server::{LastRead, RequestBody};
use http::{HeaderValue, Request, Response};
use identity::server::Incoming;
use identity::workload::WorkloadOptions;
use identity::{ControlPlaneService, Peer, PeerRule, Security};
use runtime::{BoxError, CancellationToken, admin};
use tokio::sync::watch;
use tonic::body::Body;

use super::Sidecars;
use crate::args::Config;
use crate::core::HostList;
use crate::core::cluster::authority::Authority;

/// A header on every response from this port, so that a scheduler that probes it does not mistake it for a real
/// placement service.
pub const SERVED_BY_SCHEDULER: &str = "daprcp-scheduler";
/// Delay before asking again after sentry has refused to issue the placement service's identity.
const RETRY: Duration = Duration::from_secs(2);

pub struct RingPort {
    address: String,
    port: u16,
    admission: Admission,
    /// How to get the certificate with the placement service's identity from sentry. `None` without mTLS.
    workload: Option<WorkloadOptions>,
    service: RingService,
}

impl RingPort {
    /// Creates the server. `main` limits the connections of the port for jobs, and its metrics count this port's too.
    pub fn new(config: &Config, port: u16, main: &Admission, service: RingService) -> Self {
        let app_id = ControlPlaneService::Placement.app_id();
        let workload = config.workload.clone().map(|own| WorkloadOptions { app_id, ..own });
        Self {
            address: config.listen.listen_address.clone(),
            port,
            admission: admission(workload.is_some(), KEEPALIVE).total(config.max_connections).counted_with(main),
            workload,
            service,
        }
    }

    /// Obtains the certificate, and serves the port. If sentry refuses, as it may during an upgrade,
    /// this retries without affecting the rest of the scheduler.
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        while !stop.is_cancelled() {
            let (security, identity) = Security::start(self.workload.clone())?;
            tokio::select! {
                biased;
                Err(error) = identity.run(stop.clone()) => {
                    tracing::warn!(%error, "placement's port stays closed until sentry grants its identity");
                }
                served = self.serve(&security, &stop) => return served,
            }
            stop.run_until_cancelled(tokio::time::sleep(RETRY)).await;
        }
        Ok(())
    }

    /// Opens the port only once there is a certificate, because a sidecar that connected earlier would wait 20 s for
    /// the handshake.
    async fn serve(&self, security: &Security, stop: &CancellationToken) -> Result<(), BoxError> {
        let Some(Ok(())) = stop.run_until_cancelled(security.ready()).await else { return Ok(()) };
        let listener = admin::listen(&self.address, self.port).await?;
        let incoming = Incoming::new(listener, security.server(PeerRule::AnySpiffeId)).on_handshake_threads();
        grpc_server::serve(incoming, self.service.clone(), self.admission.clone(), stop.clone()).await
    }
}

#[derive(Clone)]
pub struct RingService {
    pub placement: PlacementService,
    pub sidecars: Sidecars,
    pub hosts: watch::Receiver<HostList>,
}

pub struct Connection(PlacementService, Peer, LastRead);

impl grpc_server::Service for RingService {
    type Connection = Connection;

    /// Refuses sidecars that support the scheduler's own protocol, unless their namespace already uses the ring. A 1.19
    /// sidecar switches to that protocol only if it cannot connect here. If it were admitted, it would move its whole
    /// namespace to the ring. So a sidecar without a job stream here, whose release is unknown, is refused too, until
    /// it has kept trying for some seconds while `WatchHosts` names an address for the scheduler's own protocol.
    fn admits(&self, peer: &Peer) -> bool {
        let (hosts, id) = (self.hosts.borrow().clone(), peer.id().ok());
        let namespace = id.as_ref().map(|id| id.namespace().as_str());
        let is_advertised = matches!(hosts.authority(namespace), Authority::Scheduler(Some(_)));
        namespace.is_some_and(|name| hosts.ring_namespaces.contains(name))
            || self.sidecars.needs_ring(peer, is_advertised)
    }

    fn connect(&self, peer: Peer, _stop: CancellationToken) -> Connection {
        Connection(self.placement.clone(), peer, LastRead::default())
    }
}

impl grpc_server::Connection for Connection {
    type Body = Body;

    async fn call(self: Arc<Self>, request: Request<RequestBody>) -> Response<Body> {
        let mut response = self.0.answer(&self.1, request, self.2.clone()).await;
        response.headers_mut().insert(SERVED_BY_SCHEDULER, HeaderValue::from_static("1"));
        response
    }

    fn last_read(&self) -> Option<LastRead> {
        Some(self.2.clone())
    }
}
