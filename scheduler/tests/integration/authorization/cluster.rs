//! A scheduler with mTLS, and a sentry that signs its request.

use std::sync::Arc;

use identity::server::Incoming;
use identity::{Alpn, PeerRule, client, tls};
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use proto::sentry::v1::ca_server::{Ca, CaServer};
use proto::sentry::v1::{SignCertificateRequest, SignCertificateResponse};
use testkit::ca::TestCa;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::server::Server;
use crate::sidecar::Sidecar;

pub const SCHEDULER: &str = "spiffe://localhost/ns/default/dapr-scheduler";
const SENTRY: &str = "spiffe://localhost/ns/default/dapr-sentry";

pub struct Cluster {
    /// The port for other replicas.
    pub peer_port: u16,
    /// The flags with which the scheduler gets its certificate.
    pub tls_flags: [String; 3],
    server: Server,
    ca: Arc<TestCa>,
    _sentry: JoinSet<()>,
}

impl Cluster {
    pub async fn start() -> Self {
        Self::start_with(&[]).await
    }

    pub async fn start_with(more: &[&str]) -> Self {
        let ca = Arc::new(TestCa::new());
        let tls = tls::server_auth_only(ca.svid(SENTRY), Alpn::H2);
        let incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), Some(tls)).await.expect("a port");
        let folder = tempfile::tempdir().expect("a folder");
        let (anchors, peer_port) = (folder.path().join("ca.crt"), testkit::free_port());
        std::fs::write(&anchors, ca.root_pem()).expect("a file");
        let tls_flags = [
            "--tls-enabled".to_owned(),
            format!("--trust-anchors-file={}", anchors.display()),
            format!("--sentry-address={}", incoming.local_addr().expect("it is bound")),
        ];
        let members = format!("--etcd-initial-cluster=dapr-scheduler-server-0=https://127.0.0.1:{peer_port}");
        let flags: Vec<_> =
            tls_flags.iter().chain([&members]).map(String::as_str).chain(more.iter().copied()).collect();
        let router = tonic::transport::Server::builder().add_service(CaServer::new(Signer(Arc::clone(&ca))));
        let mut sentry = JoinSet::new();
        sentry.spawn(async move { router.serve_with_incoming(incoming).await.expect("it serves") });
        let server = Server::member(folder, &flags).await;
        Self { peer_port, tls_flags, server, ca, _sentry: sentry }
    }

    /// The port for sidecars.
    pub fn port(&self) -> u16 {
        self.server.scheduler.address.port()
    }

    /// A connection with a certificate for the SPIFFE ID `id`.
    pub fn channel(&self, port: u16, id: &str) -> Channel {
        let tls = tls::client_mtls(self.ca.svid(id), self.ca.anchors(), PeerRule::AnySpiffeId);
        client::channel(&format!("127.0.0.1:{port}"), Some(tls)).expect("an address")
    }

    pub fn sidecar(&self, namespace: &str, app_id: &str) -> Sidecar {
        let channel = self.channel(self.port(), &format!("spiffe://public/ns/{namespace}/{app_id}"));
        Sidecar { namespace: namespace.into(), app_id: app_id.into(), client: SchedulerClient::new(channel) }
    }
}

struct Signer(Arc<TestCa>);

#[tonic::async_trait]
impl Ca for Signer {
    async fn sign_certificate(
        &self,
        request: Request<SignCertificateRequest>,
    ) -> Result<Response<SignCertificateResponse>, Status> {
        let id = format!("spiffe://localhost/ns/default/{}", request.get_ref().id);
        Ok(Response::new(SignCertificateResponse {
            workload_certificate: self.0.sign(&request.get_ref().certificate_signing_request, &id).into_bytes(),
            trust_chain_certificates: vec![self.0.root_pem().into_bytes()],
            ..SignCertificateResponse::default()
        }))
    }
}
