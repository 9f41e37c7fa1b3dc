//! Clients with their own source addresses, from the loopback network.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper_util::rt::TokioIo;
use identity::{PeerRule, TrustAnchors, tls};
use proto::sentry::v1::ca_client::CaClient;
use proto::sentry::v1::{SignCertificateRequest, SignCertificateResponse};
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// Time limit of each attempt in daprd.
const ATTEMPT: Duration = Duration::from_secs(3);
/// A sidecar must get its certificate within this time, whatever other clients do.
const PROMPT: Duration = Duration::from_secs(1);
/// Number of requests, of which the median must be fast, because the machine has other work.
const SAMPLE: usize = 5;

/// A client with one source address, for one sentry.
#[derive(Clone)]
pub struct Neighbour {
    last: u8,
    sentry: SocketAddr,
    tls: Arc<ClientConfig>,
}

impl Neighbour {
    /// Uses the address 127.0.0.`last`. `port`: port of sentry.
    pub fn new(last: u8, port: u16, anchors: Vec<u8>) -> Self {
        let anchors = Arc::new(TrustAnchors::parse(anchors).unwrap());
        let (_tx, rx) = watch::channel(Some(anchors));
        let tls = tls::client_anonymous(rx, PeerRule::AnySpiffeId);
        Self { last, sentry: (Ipv4Addr::LOCALHOST, port).into(), tls }
    }

    /// Another client of the same sentry, at 127.0.0.`last`.
    pub fn at(&self, last: u8) -> Self {
        Self { last, ..self.clone() }
    }

    pub async fn tcp(&self) -> io::Result<TcpStream> {
        testkit::tcp_from(self.last, self.sentry).await
    }

    pub async fn connect(&self) -> io::Result<TlsStream<TcpStream>> {
        TlsConnector::from(Arc::clone(&self.tls)).connect("localhost".try_into().unwrap(), self.tcp().await?).await
    }

    pub async fn channel(&self) -> io::Result<Channel> {
        let mut connection = Some(self.connect().await?);
        let once = tower::service_fn(move |_: http::Uri| {
            let connection = connection.take().map(TokioIo::new);
            async move { connection.ok_or_else(|| io::Error::other("the connection is lost")) }
        });
        Endpoint::from_static("http://sentry").connect_with_connector(once).await.map_err(io::Error::other)
    }

    /// Requests a certificate on a new connection, like a sidecar.
    pub async fn sign(&self, request: SignCertificateRequest) -> Result<SignCertificateResponse, Status> {
        let signed = async {
            let channel = self.channel().await?;
            CaClient::new(channel).sign_certificate(request).await.map(tonic::Response::into_inner)
        };
        timeout(ATTEMPT, signed).await.unwrap_or_else(|_| Err(Status::deadline_exceeded("3 s are over")))
    }

    /// A sidecar must get its certificate fast.
    pub async fn assert_served(&self, request: &SignCertificateRequest) {
        let mut took = Vec::new();
        for _ in 0..SAMPLE {
            let start = Instant::now();
            self.sign(request.clone()).await.unwrap_or_else(|status| panic!("no certificate: {status:?}, {took:?}"));
            took.push(start.elapsed());
        }
        took.sort_unstable();
        assert!(took[SAMPLE / 2] < PROMPT, "{took:?}");
    }
}
