//! Connects to gRPC servers, with TLS or in plaintext.
//!
//! The connector does TLS itself, so that a server is identified by its SPIFFE ID and not by its host name. SNI
//! contains the host of the address, unless that is an IP address. With TLS, the connector refuses servers that do not
//! negotiate `h2`, as other gRPC clients do.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsConnector, TlsStream};
use tonic::transport::{Channel, Endpoint};
use tower::Service;

/// Timeout for establishing a connection, including the DNS lookup and the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Error for an address that does not have the form `host:port`.
#[derive(Debug, thiserror::Error)]
#[error("address {address:?} is not host:port: {reason}")]
pub struct AddressError {
    /// The text that was given as the address.
    pub address: String,
    /// What is wrong with it, for example a missing port.
    pub reason: String,
}

/// Creates an endpoint for `host:port`. Connect it with a [`Connector`].
pub fn endpoint(address: &str) -> Result<Endpoint, AddressError> {
    let refuse = |reason: String| AddressError { address: address.to_owned(), reason };
    let uri: Uri =
        format!("http://{address}").parse().map_err(|error: http::uri::InvalidUri| refuse(error.to_string()))?;
    if uri.port_u16().is_none() || uri.host().is_none_or(str::is_empty) {
        return Err(refuse("host or port is missing".into()));
    }
    if uri.path() != "/" || uri.query().is_some() {
        return Err(refuse("nothing may follow the port".into()));
    }
    Ok(Endpoint::from(uri))
}

/// Creates a channel to `host:port` that connects when it is used, and reconnects when the connection is lost.
pub fn channel(address: &str, tls: Option<Arc<ClientConfig>>) -> Result<Channel, AddressError> {
    Ok(endpoint(address)?.connect_with_connector_lazy(Connector::new(tls)))
}

/// Opens the TCP connections of a tonic channel, and does their TLS handshakes.
#[derive(Clone)]
pub struct Connector {
    tls: Option<TlsConnector>,
}

impl Connector {
    /// Creates a connector that uses this TLS configuration, or plaintext if `tls` is `None`.
    pub fn new(tls: Option<Arc<ClientConfig>>) -> Self {
        Self { tls: tls.map(TlsConnector::from) }
    }

    /// Does the TLS handshake with `host` on an open connection. A plaintext connector returns the connection as it is.
    pub async fn over(&self, tcp: TcpStream, host: String) -> io::Result<ClientIo> {
        use tokio_util::either::Either;
        let Some(tls) = &self.tls else {
            return Ok(TokioIo::new(Either::Left(tcp)));
        };
        let name = ServerName::try_from(host).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let stream = tls.connect(name, tcp).await?;
        if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "server did not negotiate ALPN h2"));
        }
        Ok(TokioIo::new(Either::Right(TlsStream::Client(stream))))
    }

    /// Opens a TCP connection to the `host:port` of `uri`. Also returns the host, for SNI.
    async fn tcp(uri: &Uri) -> io::Result<(TcpStream, String)> {
        let missing = || io::Error::new(io::ErrorKind::InvalidInput, "host or port is missing");
        let host = uri.host().ok_or_else(missing)?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = uri.port_u16().ok_or_else(missing)?;
        let tcp = TcpStream::connect((host, port)).await?;
        tcp.set_nodelay(true)?;
        Ok((tcp, host.to_owned()))
    }
}

/// An established client connection, in plaintext or with TLS.
pub type ClientIo = TokioIo<tokio_util::either::Either<TcpStream, TlsStream<TcpStream>>>;

impl Service<Uri> for Connector {
    type Response = ClientIo;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<ClientIo>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let connect = async {
                let (tcp, host) = Self::tcp(&uri).await?;
                connector.over(tcp, host).await
            };
            timeout(CONNECT_TIMEOUT, connect)
                .await
                .unwrap_or_else(|_elapsed| Err(io::Error::new(io::ErrorKind::TimedOut, "connecting took too long")))
        })
    }
}
