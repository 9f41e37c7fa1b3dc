//! HTTP, gRPC and TLS connections to the ports of pods, tunnelled through the API server's port forwarding. They need
//! the permission `pods/portforward`, and open no local port.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper_util::rt::TokioIo;
use kube::Api;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, SignatureScheme};
use serde::de::DeserializeOwned;
use tokio::io::DuplexStream;
use tonic::transport::{Channel, Endpoint};

use crate::cluster::Cluster;
use crate::core::facts::certificate::Certificate;
use crate::core::facts::pod::Pod;
use crate::core::facts::seen::{Seen, Unseen};
use crate::failure::root_cause;

/// Max size in bytes of an HTTP response body from a pod.
const PAGE_BYTES: usize = 64 << 20;
/// Interval and timeout of HTTP/2 keepalive PINGs. They abort a long transfer if the pod is gone.
const PING: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub struct Port<'a> {
    pub pod: &'a Pod,
    pub number: u16,
}

impl Port<'_> {
    fn failure(self, error: &(dyn std::error::Error + 'static)) -> Unseen {
        Unseen::Failed(format!("port {} of {} does not answer ({})", self.number, self.pod.name, root_cause(error)))
    }

    async fn open(self, cluster: &Cluster) -> Seen<DuplexStream> {
        let Pod { namespace, name, .. } = self.pod;
        if self.pod.running().is_none() {
            return Err(Unseen::Failed(format!("{name} does not run")));
        }
        let pods = Api::<k8s_openapi::api::core::v1::Pod>::namespaced(cluster.client.clone(), namespace);
        match pods.portforward(name, &[self.number]).await {
            Ok(mut forwarder) => Ok(forwarder.take_stream(self.number).expect("the port was asked for")),
            Err(kube::Error::Api(status)) if status.code == StatusCode::FORBIDDEN => {
                Err(Unseen::Forbidden(format!("forward ports in the namespace {namespace}")))
            }
            Err(kube::Error::Api(status)) => {
                Err(Unseen::Failed(format!("cannot forward a port of {name}: {}", status.message)))
            }
            Err(error) => Err(self.failure(&error)),
        }
    }

    /// Sends a GET request, and returns the response body. The status 503 is accepted like 200, because `/readyz` uses
    /// it with a body that explains why the pod is not ready.
    pub async fn get(self, cluster: &Cluster, path: &str) -> Seen<String> {
        let ask = async {
            let stream = TokioIo::new(self.open(cluster).await?);
            let (mut sender, connection) =
                hyper::client::conn::http1::handshake(stream).await.map_err(|error| self.failure(&error))?;
            let request = Request::get(path).header("host", "localhost").body(Empty::<Bytes>::new());
            let exchange = async move {
                let response = sender.send_request(request?).await?;
                let status = response.status();
                Ok((status, Limited::new(response.into_body(), PAGE_BYTES).collect().await?.to_bytes()))
            };
            // The connection's future completes once the exchange has dropped `sender`, so the join does not hang.
            let (answer, _): (Result<_, tower::BoxError>, _) = tokio::join!(exchange, connection);
            match answer.map_err(|error| self.failure(error.as_ref()))? {
                (StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE, body) => Ok(String::from_utf8_lossy(&body).into()),
                (status, _) => Err(Unseen::Failed(format!("{path} answers {status}"))),
            }
        };
        cluster.in_time(ask).await
    }

    pub async fn json<T: DeserializeOwned>(self, cluster: &Cluster, path: &str) -> Seen<T> {
        let page = self.get(cluster, path).await?;
        serde_json::from_str(&page).map_err(|error| Unseen::Failed(format!("{path} cannot be read: {error}")))
    }

    /// Opens a plaintext gRPC channel over a single connection, which does not reconnect. The deadline applies only to
    /// opening it, not to later calls.
    pub async fn channel(self, cluster: &Cluster) -> Seen<Channel> {
        let connect = async {
            let mut stream = Some(TokioIo::new(self.open(cluster).await?));
            let once = tower::service_fn(move |_| std::future::ready(stream.take().ok_or("the connection has ended")));
            let endpoint =
                Endpoint::from_static("http://localhost").http2_keep_alive_interval(PING).keep_alive_timeout(PING);
            endpoint.connect_with_connector(once).await.map_err(|error| self.failure(&error))
        };
        cluster.in_time(connect).await
    }

    /// Fetches the TLS certificate that the server presents. The handshake is aborted as soon as the certificate
    /// arrives, so the server is never trusted and gets no data.
    pub async fn certificate(self, cluster: &Cluster) -> Seen<Certificate> {
        let shown = Arc::new(Shown::default());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| self.failure(&error))?.dangerous();
        let mut config = builder.with_custom_certificate_verifier(shown.clone()).with_no_client_auth();
        config.alpn_protocols = vec![b"h2".into()];
        let name = ServerName::from(std::net::Ipv4Addr::LOCALHOST);
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        cluster.in_time(async { Ok(connector.connect(name, self.open(cluster).await?).await.is_ok()) }).await?;
        shown.0.get().cloned().flatten().ok_or_else(|| Unseen::Failed("it shows no certificate".into()))
    }
}

/// A certificate verifier that records the server's certificate and then rejects it, which aborts the handshake.
#[derive(Debug, Default)]
struct Shown(OnceLock<Option<Certificate>>);

const REFUSED: rustls::Error = rustls::Error::HandshakeNotComplete;

impl ServerCertVerifier for Shown {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.0.get_or_init(|| Certificate::from_der(leaf));
        Err(REFUSED)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(REFUSED)
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(REFUSED)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.supported_schemes()
    }
}
