//! The port of the placement service, for sidecars before 1.19. They accept only its identity there.

use std::sync::Arc;
use std::time::Duration;

use actor_placement::grpc::{KEEPALIVE, PlacementService, admission};
use grpc_server::RequestBody;
use http::{HeaderValue, Request, Response};
use identity::server::Incoming;
use identity::workload::WorkloadOptions;
use identity::{ControlPlaneService, Peer, PeerRule, Security};
use runtime::{BoxError, CancellationToken, admin};
use tonic::body::Body;

use crate::args::Config;

/// Header of all responses, so that schedulers do not take this port for a placement service.
pub const SERVED_BY_SCHEDULER: &str = "daprcp-scheduler";
/// Pause after sentry has refused the identity.
const RETRY: Duration = Duration::from_secs(2);

pub struct RingPort {
    address: String,
    port: u16,
    /// `None` without mTLS.
    workload: Option<WorkloadOptions>,
    service: Marked,
}

impl RingPort {
    pub fn new(config: &Config, port: u16, service: PlacementService) -> Self {
        let app_id = ControlPlaneService::Placement.app_id();
        let workload = config.workload.clone().map(|own| WorkloadOptions { app_id, ..own });
        Self { address: config.listen_address.clone(), port, workload, service: Marked(service) }
    }

    /// A refusal of sentry delays only this port. During an upgrade an earlier sentry may answer.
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

    /// Listens only with a certificate, because a sidecar waits 20 s for a handshake.
    async fn serve(&self, security: &Security, stop: &CancellationToken) -> Result<(), BoxError> {
        let Some(Ok(())) = stop.run_until_cancelled(security.ready()).await else { return Ok(()) };
        let listener = admin::listen(&self.address, self.port).await?;
        let incoming = Incoming::new(listener, security.server(PeerRule::AnySpiffeId));
        let admission = admission(self.workload.is_some(), KEEPALIVE);
        grpc_server::serve(incoming, self.service.clone(), admission, stop.clone()).await
    }
}

#[derive(Clone)]
struct Marked(PlacementService);

struct Connection(PlacementService, Peer);

impl grpc_server::Service for Marked {
    type Connection = Connection;

    fn connect(&self, peer: Peer, _stop: CancellationToken) -> Connection {
        Connection(self.0.clone(), peer)
    }
}

impl grpc_server::Connection for Connection {
    type Body = Body;

    async fn call(self: Arc<Self>, request: Request<RequestBody>) -> Response<Body> {
        let mut response = self.0.answer(&self.1, request).await;
        response.headers_mut().insert(SERVED_BY_SCHEDULER, HeaderValue::from_static("1"));
        response
    }

    fn ended(&self, _end: grpc_server::End) {}
}
