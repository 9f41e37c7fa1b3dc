//! TLS setups for tests, with certificates from a [`TestCa`]: a client and a listener for webhooks, and fixed workload
//! identities.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use identity::tls::provider;
use identity::{AnchorsRx, Svid, SvidRx, TrustAnchors};
use rcgen::SanType;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;

use crate::ca::{Leaf, TestCa};

const WEBHOOK: &str = "dapr-webhook.dapr-system.svc";

/// A connection to a webhook.
pub type Stream = tokio_rustls::client::TlsStream<TcpStream>;

/// A TLS client that connects to a webhook as the API server does.
#[derive(Debug, Clone)]
pub struct WebhookClient {
    /// Where the webhook listens.
    pub address: SocketAddr,
    tls: Arc<ClientConfig>,
}

impl WebhookClient {
    /// Creates a client, together with the listener and the TLS configuration with which the test must serve the
    /// webhook.
    pub async fn new() -> (Self, TcpListener, Arc<ServerConfig>) {
        let (mut server, mut client) = TestCa::new().webhook();
        server.alpn_protocols = vec![b"http/1.1".to_vec()];
        client.alpn_protocols.clone_from(&server.alpn_protocols);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        (Self { address, tls: Arc::new(client) }, listener, Arc::new(server))
    }

    /// Connects to the webhook from the source address 127.0.0.`last`.
    pub async fn connect_from(&self, last: u8) -> io::Result<Stream> {
        let (name, tcp) = (WEBHOOK.try_into().expect("a DNS name"), crate::tcp_from(last, self.address).await?);
        TlsConnector::from(Arc::clone(&self.tls)).connect(name, tcp).await
    }
}

impl TestCa {
    /// A receiver with a new certificate and key (SVID) for `spiffe_id`. The certificate is never renewed.
    pub fn svid(&self, spiffe_id: &str) -> SvidRx {
        let leaf = self.leaf(spiffe_id, |_| {});
        let svid = Svid::from_pem(leaf.chain_pem.as_bytes(), key(&leaf)).expect("the leaf is an SVID");
        watch::channel(Some(Arc::new(svid))).1
    }

    /// A receiver with this CA's root as the only trust anchor. The anchors never change.
    pub fn anchors(&self) -> AnchorsRx {
        let anchors = TrustAnchors::parse(self.root_pem()).expect("the root is a certificate");
        watch::channel(Some(Arc::new(anchors))).1
    }

    fn webhook(&self) -> (ServerConfig, ClientConfig) {
        let leaf = self.leaf("spiffe://cluster.local/ns/dapr-system/webhook", |params| {
            params.subject_alt_names.push(SanType::DnsName(WEBHOOK.try_into().expect("a DNS name is ASCII")));
        });
        let chain = CertificateDer::pem_slice_iter(leaf.chain_pem.as_bytes()).collect::<Result<_, _>>();
        let mut roots = RootCertStore::empty();
        let root = CertificateDer::from_pem_slice(self.root_pem().as_bytes()).expect("the root is a certificate");
        roots.add(root).expect("the root is a trust anchor");

        let server = ServerConfig::builder_with_provider(Arc::clone(provider())).with_safe_default_protocol_versions();
        let server = server.expect("the provider has cipher suites for them").with_no_client_auth();
        let client = ClientConfig::builder_with_provider(Arc::clone(provider())).with_safe_default_protocol_versions();
        let client = client.expect("the provider has cipher suites for them").with_root_certificates(roots);
        let server = server.with_single_cert(chain.expect("a chain is PEM"), key(&leaf)).expect("the key fits");
        (server, client.with_no_client_auth())
    }
}

fn key(leaf: &Leaf) -> PrivateKeyDer<'static> {
    PrivateKeyDer::from_pem_slice(leaf.key_pem.as_bytes()).expect("a leaf has a key")
}
