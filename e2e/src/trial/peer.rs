//! An HTTP server in the test process, which sidecars can call from their pods. The test sees their requests and
//! determines the answers.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, Result};
use axum::Json;
use axum::http::{HeaderMap, Uri};
use axum::serve::Listener;
use bytes::Bytes;
use cluster::api_server::pki::Signed;
use rustls::ServerConfig;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::Trial;

/// A request from a sidecar.
#[derive(Debug, Clone)]
pub struct Received {
    /// Path without the query.
    pub path: String,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Received {
    /// Returns the body as JSON, or null if it is invalid.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

/// Returns the body of the answer, whose status is 200.
pub type Reply = fn(&Received) -> Value;

/// The server stops when this is dropped.
pub struct Peer {
    port: u16,
    received: Arc<Mutex<Vec<Received>>>,
    _server: JoinSet<()>,
}

impl Peer {
    /// Address of the server for pods.
    pub fn address(trial: &Trial) -> Result<String> {
        trial.cluster.nodes()?.host_address()
    }

    /// Starts the server without TLS.
    pub async fn start(trial: &Trial, reply: Reply) -> Result<Self> {
        let tcp = listen(trial).await?;
        let port = tcp.local_addr()?.port();
        Ok(Self::serve(port, tcp, reply))
    }

    /// Starts the server with a certificate.
    pub async fn start_with_tls(trial: &Trial, signed: &Signed, reply: Reply) -> Result<Self> {
        let certificate = CertificateDer::from_pem_slice(signed.certificate.as_bytes())?;
        let key = PrivateKeyDer::from_pem_slice(signed.key.as_bytes())?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = config.with_no_client_auth().with_single_cert(vec![certificate], key)?;
        let tcp = listen(trial).await?;
        let port = tcp.local_addr()?.port();
        Ok(Self::serve(port, Tls { tcp, acceptor: TlsAcceptor::from(Arc::new(config)) }, reply))
    }

    fn serve(port: u16, listener: impl Listener<Addr = SocketAddr>, reply: Reply) -> Self {
        let received = Arc::new(Mutex::new(Vec::new()));
        let seen = received.clone();
        let router = axum::Router::new().fallback(async move |uri: Uri, headers: HeaderMap, body: Bytes| {
            let request = Received { path: uri.path().to_owned(), headers, body };
            let answer = reply(&request);
            seen.lock().unwrap_or_else(PoisonError::into_inner).push(request);
            Json(answer)
        });
        let mut server = JoinSet::new();
        server.spawn(async move {
            // `serve` only returns when it fails.
            let _ = axum::serve(listener, router).await;
        });
        Self { port, received, _server: server }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns all requests for a path so far.
    pub fn received(&self, path: &str) -> Vec<Received> {
        let all = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter(|request| request.path == path).cloned().collect()
    }
}

async fn listen(trial: &Trial) -> Result<TcpListener> {
    let address = Peer::address(trial)?;
    TcpListener::bind((address.as_str(), 0)).await.with_context(|| format!("listen on {address}"))
}

/// Accepts only connections with a successful handshake.
struct Tls {
    tcp: TcpListener,
    acceptor: TlsAcceptor,
}

impl Listener for Tls {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            let (stream, address) = Listener::accept(&mut self.tcp).await;
            if let Ok(stream) = self.acceptor.accept(stream).await {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.tcp.local_addr()
    }
}
