//! TLS configurations for servers and clients.
//!
//! Each configuration reads the current SVID and trust anchors at every handshake, so rotation needs no restart.
//! Sessions are never resumed, because that would skip the verification of the peer against new anchors. The oldest
//! allowed version is TLS 1.2.

mod resolver;
mod verifier;

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::server::NoServerSessionStorage;
use rustls::{ClientConfig, ServerConfig};

use crate::SvidRx;

pub use crate::crypto::provider;
use resolver::CurrentSvid;
use verifier::SpiffeVerifier;
pub use verifier::{AnchorsRx, PeerRule};

/// Protocols that a server offers with ALPN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alpn {
    /// HTTP/2, for gRPC.
    H2,
    /// HTTP/1.1, for webhooks. The API server offers no other protocol to a webhook that is a Service.
    Http11,
}

impl Alpn {
    fn protocols(self) -> Vec<Vec<u8>> {
        match self {
            Self::H2 => vec![b"h2".to_vec()],
            Self::Http11 => vec![b"http/1.1".to_vec()],
        }
    }
}

/// Configuration for a gRPC server that requires client certificates. Clients must match `rule`.
pub fn server_mtls(svid: SvidRx, anchors: AnchorsRx, rule: PeerRule) -> Arc<ServerConfig> {
    let verifier = Arc::new(SpiffeVerifier::new(anchors, rule));
    let config = server_builder().with_client_cert_verifier(verifier).with_cert_resolver(Arc::new(CurrentSvid(svid)));
    finish_server(config, Alpn::H2)
}

/// Configuration for a server that does not ask for client certificates.
pub fn server_auth_only(svid: SvidRx, alpn: Alpn) -> Arc<ServerConfig> {
    let config = server_builder().with_no_client_auth().with_cert_resolver(Arc::new(CurrentSvid(svid)));
    finish_server(config, alpn)
}

/// Configuration for a gRPC client that presents its certificate. The server must match `rule`.
pub fn client_mtls(svid: SvidRx, anchors: AnchorsRx, rule: PeerRule) -> Arc<ClientConfig> {
    let config = client_builder(anchors, rule).with_client_cert_resolver(Arc::new(CurrentSvid(svid)));
    finish_client(config)
}

/// Configuration for a gRPC client that presents no certificate, as when it asks sentry for one. The server must match
/// `rule`.
pub fn client_anonymous(anchors: AnchorsRx, rule: PeerRule) -> Arc<ClientConfig> {
    finish_client(client_builder(anchors, rule).with_no_client_auth())
}

/// The verifier of server certificates alone, for a client that builds its own TLS configuration. The server must match
/// `rule`.
pub fn server_verifier(anchors: AnchorsRx, rule: PeerRule) -> Arc<dyn ServerCertVerifier> {
    Arc::new(SpiffeVerifier::new(anchors, rule))
}

fn server_builder() -> rustls::ConfigBuilder<ServerConfig, rustls::WantsVerifier> {
    ServerConfig::builder_with_provider(Arc::clone(provider()))
        .with_protocol_versions(rustls::ALL_VERSIONS)
        .expect("the provider has cipher suites for every version")
}

fn client_builder(
    anchors: AnchorsRx,
    rule: PeerRule,
) -> rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert> {
    ClientConfig::builder_with_provider(Arc::clone(provider()))
        .with_protocol_versions(rustls::ALL_VERSIONS)
        .expect("the provider has cipher suites for every version")
        .dangerous()
        .with_custom_certificate_verifier(server_verifier(anchors, rule))
}

fn finish_server(mut config: ServerConfig, alpn: Alpn) -> Arc<ServerConfig> {
    config.alpn_protocols = alpn.protocols();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

fn finish_client(mut config: ClientConfig) -> Arc<ClientConfig> {
    config.alpn_protocols = Alpn::H2.protocols();
    config.resumption = Resumption::disabled();
    Arc::new(config)
}
