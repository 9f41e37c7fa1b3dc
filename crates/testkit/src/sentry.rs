//! A fake sentry that runs inside the test process, with real TLS and gRPC. It signs every certificate request without
//! authentication, and records the tokens that it was sent.

use std::net::SocketAddr;
use std::sync::Arc;

use identity::server::Incoming;
use identity::{Alpn, PeerRule, client, tls};
use parking_lot::Mutex;
use proto::sentry::v1::ca_server::{Ca, CaServer};
use proto::sentry::v1::{SignCertificateRequest, SignCertificateResponse};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tonic::codegen::{Service as _, http};
use tonic::transport::{self, Channel, Server};
use tonic::{Code, Request, Response, Status};

use crate::ca::TestCa;

/// A running fake sentry, which stops when it is dropped. Its identity is in the trust domain `localhost` and the
/// namespace `default`.
pub struct Sentry {
    /// The CA that signs the sentry's own certificate and all that it issues.
    pub ca: Arc<TestCa>,
    address: SocketAddr,
    folder: TempDir,
    tokens: Arc<Mutex<Vec<String>>>,
    _task: JoinSet<()>,
}

struct Signer {
    ca: Arc<TestCa>,
    tokens: Arc<Mutex<Vec<String>>>,
}

impl Sentry {
    /// Listens on a free port of the loopback interface.
    pub async fn start() -> Self {
        let (ca, tokens) = (Arc::new(TestCa::new()), Arc::<Mutex<_>>::default());
        let config = tls::server_auth_only(ca.svid("spiffe://localhost/ns/default/dapr-sentry"), Alpn::H2);
        let incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), Some(config)).await.expect("a port");
        let address = incoming.local_addr().expect("it is bound");
        let router = Server::builder().add_service(CaServer::new(Signer { ca: ca.clone(), tokens: tokens.clone() }));
        let mut task = JoinSet::new();
        task.spawn(async move { router.serve_with_incoming(incoming).await.expect("it serves") });
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("ca.crt"), ca.root_pem()).expect("a file");
        Self { ca, address, folder, tokens, _task: task }
    }

    /// Flags for a service that gets its certificate from this sentry.
    pub fn flags(&self) -> [String; 3] {
        [
            "--tls-enabled".into(),
            format!("--trust-anchors-file={}", self.folder.path().join("ca.crt").display()),
            format!("--sentry-address={}", self.address),
        ]
    }

    /// The authentication token of each signing request so far.
    pub fn tokens(&self) -> Vec<String> {
        self.tokens.lock().clone()
    }

    /// An mTLS gRPC channel to a port of 127.0.0.1. The client has a certificate for the SPIFFE ID `id`, and accepts a
    /// server whose identity satisfies `server`.
    pub fn channel(&self, port: u16, id: &str, server: PeerRule) -> Channel {
        let tls = tls::client_mtls(self.ca.svid(id), self.ca.anchors(), server);
        client::channel(&format!("127.0.0.1:{port}"), Some(tls)).expect("an address")
    }

    /// Asserts that a replicated service keeps its two ports apart, which matters because the RPCs between replicas
    /// trust their caller. The port `for_replicas` must accept only the service's own identity, `app_id`. The port
    /// `for_sidecars` must serve a sidecar only the RPCs of the gRPC `service`.
    pub async fn assert_ports_are_apart(&self, app_id: &str, service: &str, for_replicas: u16, for_sidecars: u16) {
        let own = format!("spiffe://localhost/ns/default/{app_id}");
        let connect = |port, id: &str| self.channel(port, id, PeerRule::Exactly(own.parse().expect("a SPIFFE ID")));
        let as_replica = || async { call(connect(for_replicas, &own), "/").await.ok() };
        crate::wait_until("a replica is answered", std::time::Duration::from_mins(1), as_replica).await;
        let app = "spiffe://public/ns/default/app";
        for rpc in crate::rpcs::all() {
            for id in [
                app,
                "spiffe://localhost/ns/default/app",
                &format!("spiffe://localhost/ns/other/{app_id}"),
                &format!("spiffe://public/ns/default/{app_id}"),
            ] {
                assert!(call(connect(for_replicas, id), &rpc.path).await.is_err(), "{id} reaches {}", rpc.path);
            }
            if rpc.service != service {
                let answer = call(connect(for_sidecars, app), &rpc.path).await;
                // Placement serves `Absences` on this port too, but only to the operator.
                let is_guarded = (service, rpc.service.as_str()) == ("Placement", "Absences");
                let refusal = if is_guarded { Code::PermissionDenied } else { Code::Unimplemented };
                assert_eq!(answer.expect("an answer"), Some(refusal), "{}", rpc.path);
            }
        }
    }
}

/// Calls `path` with an empty body, and returns the gRPC status in the response's headers, if there is one. `Err` if
/// the connection or the TLS handshake fails.
async fn call(mut channel: Channel, path: &str) -> Result<Option<Code>, transport::Error> {
    let request = http::Request::post(path).header("content-type", "application/grpc");
    std::future::poll_fn(|context| channel.poll_ready(context)).await?;
    let response = channel.call(request.body(tonic::body::Body::empty()).expect("a request")).await?;
    Ok(Status::from_header_map(response.headers()).map(|status| status.code()))
}

#[tonic::async_trait]
impl Ca for Signer {
    async fn sign_certificate(
        &self,
        request: Request<SignCertificateRequest>,
    ) -> Result<Response<SignCertificateResponse>, Status> {
        let request = request.into_inner();
        self.tokens.lock().push(request.token);
        let id = format!("spiffe://localhost/ns/{}/{}", request.namespace, request.id);
        Ok(Response::new(SignCertificateResponse {
            workload_certificate: self.ca.sign(&request.certificate_signing_request, &id).into_bytes(),
            trust_chain_certificates: vec![self.ca.root_pem().into_bytes()],
            ..SignCertificateResponse::default()
        }))
    }
}
