//! A sentry in this process, with real TLS and gRPC. The test scripts its answers.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use identity::server::Incoming;
use identity::{Alpn, tls};
use proto::sentry::v1::ca_server::{Ca as CaService, CaServer};
use proto::sentry::v1::{SignCertificateRequest, SignCertificateResponse};
use rcgen::CertificateSigningRequestParams;
use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::{Ca, SENTRY, leaf, valid_for};

/// Start and end of the validity of leaves, relative to now.
#[derive(Clone, Copy)]
pub struct Life(pub time::Duration, pub time::Duration);

impl Life {
    pub const DAY: Self = Self(time::Duration::minutes(-15), time::Duration::hours(24));
}

pub struct Script {
    pub signer: Arc<Ca>,
    /// App id in certificates, instead of the requested one.
    pub app_id: Option<&'static str>,
    pub lives: VecDeque<Life>,
    pub refusals: VecDeque<Status>,
    pub requests: Vec<SignCertificateRequest>,
}

/// How a [`FakeSentry`] serves.
pub struct Serving<'a> {
    /// Signs its own certificate.
    pub ca: &'a Ca,
    pub id: &'a str,
    /// 0 selects a free one.
    pub port: u16,
    /// Number of connections that it closes after their handshake, before it serves any.
    pub broken: usize,
    /// Number of connections that it then keeps open without an answer.
    pub silent: usize,
}

impl<'a> Serving<'a> {
    pub fn with(ca: &'a Ca) -> Self {
        Self { ca, id: SENTRY, port: 0, broken: 0, silent: 0 }
    }
}

#[derive(Clone)]
pub struct FakeSentry {
    pub script: Arc<Mutex<Script>>,
    pub addr: SocketAddr,
}

impl FakeSentry {
    /// `signer` signs the certificates that it issues.
    pub async fn start_as(tasks: &mut JoinSet<()>, serving: Serving<'_>, signer: Arc<Ca>) -> Self {
        let Serving { ca, id, port, broken, silent } = serving;
        let tls = tls::server_auth_only(ca.svid_rx(id), Alpn::H2);
        let mut incoming = Incoming::bind(([127, 0, 0, 1], port).into(), Some(tls)).await.unwrap();
        let sentry = Self {
            addr: incoming.local_addr().unwrap(),
            script: Arc::new(Mutex::new(Script {
                signer,
                app_id: None,
                lives: VecDeque::new(),
                refusals: VecDeque::new(),
                requests: Vec::new(),
            })),
        };
        let service = CaServer::new(sentry.clone());
        tasks.spawn(async move {
            for _ in 0..broken {
                drop(incoming.accept().await);
            }
            let mut kept = Vec::new();
            for _ in 0..silent {
                kept.push(incoming.accept().await);
            }
            let server = Server::builder().add_service(service);
            server.serve_with_incoming(incoming).await.unwrap();
            drop(kept);
        });
        sentry
    }

    pub async fn start(tasks: &mut JoinSet<()>, ca: &Arc<Ca>) -> Self {
        Self::start_as(tasks, Serving::with(ca), Arc::clone(ca)).await
    }

    pub fn requests(&self) -> Vec<SignCertificateRequest> {
        self.script.lock().unwrap().requests.clone()
    }

    fn answer(&self, request: &SignCertificateRequest) -> Result<SignCertificateResponse, Status> {
        let mut script = self.script.lock().unwrap();
        script.requests.push(request.clone());
        if let Some(refusal) = script.refusals.pop_front() {
            return Err(refusal);
        }
        let Life(from, to) = script.lives.pop_front().unwrap_or(Life::DAY);
        let csr = String::from_utf8(request.certificate_signing_request.clone()).unwrap();
        let csr = CertificateSigningRequestParams::from_pem(&csr)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let domain = match request.trust_domain.as_str() {
            "" => "public",
            domain => domain,
        };
        let app_id = script.app_id.unwrap_or(request.id.as_str());
        let id = format!("spiffe://{domain}/ns/{}/{app_id}", request.namespace);
        let signer = &script.signer;
        let chain = signer.sign_pem(&valid_for(leaf(&id), from, to), &csr.public_key);
        Ok(SignCertificateResponse {
            workload_certificate: chain.into_bytes(),
            trust_chain_certificates: vec![signer.root.pem().into_bytes()],
            ..SignCertificateResponse::default()
        })
    }
}

#[tonic::async_trait]
impl CaService for FakeSentry {
    async fn sign_certificate(
        &self,
        request: Request<SignCertificateRequest>,
    ) -> Result<Response<SignCertificateResponse>, Status> {
        self.answer(request.get_ref()).map(Response::new)
    }
}
