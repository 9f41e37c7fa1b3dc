//! The ports for other replicas and for sidecars. Both are served once the replica has its certificate.

use grpc_server::Admission;
use identity::server::Incoming;
use identity::{PeerRule, Security, SpiffeId};
use runtime::health::Target;
use runtime::{BoxError, CancellationToken};
use tokio::net::TcpListener;

use crate::raft::PeerServer;
use actor_placement::grpc::PlacementService;

pub struct RaftPort {
    pub address: String,
    pub server: PeerServer,
    pub security: Security,
    /// SPIFFE ID that other replicas must have.
    pub identity: SpiffeId,
    /// Ready once the certificate is available.
    pub secure: Target,
    pub up: Target,
}

impl RaftPort {
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let Self { address, server, security, identity, secure, up } = self;
        let listener = tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            listener = async { security.ready().await?; ::raft::bind(&address).await } => listener?,
        };
        secure.ready();
        up.ready();
        let tls = security.server(PeerRule::Exactly(identity));
        server.run(Incoming::new(listener, tls), stop).await
    }
}

pub struct GrpcPort {
    pub listener: TcpListener,
    pub service: PlacementService,
    pub security: Security,
    pub admission: Admission,
    pub up: Target,
}

impl GrpcPort {
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let Self { listener, service, security, admission, up } = self;
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            ready = security.ready() => ready?,
        }
        up.ready();
        let incoming = Incoming::new(listener, security.server(PeerRule::AnySpiffeId));
        grpc_server::serve(incoming, service, admission, stop).await
    }
}
