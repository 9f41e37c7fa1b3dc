//! The CA that every sentry gets, and TLS clients that behave like Go programs. They prefer AES-128 and the post-quantum
//! key exchange, send a key share for X25519 as well, and resume no sessions.

use std::sync::{Arc, LazyLock};

use anyhow::Result;
use identity::tls::server_verifier;
use identity::{PeerRule, TrustAnchors};
use rustls::client::{Resumption, WantsClientCert};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{cipher_suite, default_provider, kx_group};
use rustls::{ClientConfig, ConfigBuilder};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use testkit::ca::TestCa;
use tokio::sync::watch;

use crate::server::ServerCommand;

static AUTHORITY: LazyLock<TestCa> = LazyLock::new(TestCa::new);

/// Tells a process of the load which CA the benchmark has.
pub const ANCHORS_VARIABLE: &str = "DAPRCP_BENCH_ANCHORS";

pub fn anchors() -> String {
    std::env::var(ANCHORS_VARIABLE).unwrap_or_else(|_| AUTHORITY.root_pem())
}

/// The files of sentry's trust bundle.
pub fn authority_files() -> [(&'static str, String); 3] {
    [
        ("ca.crt", AUTHORITY.root_pem()),
        ("issuer.crt", AUTHORITY.issuer_pem()),
        ("issuer.key", AUTHORITY.issuer_key_pem()),
    ]
}

/// Writes the trust anchors for a service, and returns their path. They have their own folder, which services watch.
pub fn write_anchors(command: &ServerCommand) -> Result<String> {
    command.write("anchors/ca.crt", &AUTHORITY.root_pem())
}

/// TLS settings of a sidecar's connection to sentry.
pub fn anonymous() -> Result<Arc<ClientConfig>> {
    Ok(finish(builder()?.with_no_client_auth()))
}

/// TLS settings of a sidecar for the other services. Its certificate is signed here, so that a measurement does not
/// include sentry's work.
pub fn sidecar(namespace: &str, app_id: &str) -> Result<Arc<ClientConfig>> {
    with_identity(&identity(namespace, app_id))
}

/// The certificates of a sidecar and its key, in PEM.
pub fn identity(namespace: &str, app_id: &str) -> String {
    let leaf = AUTHORITY.leaf(&format!("spiffe://public/ns/{namespace}/{app_id}"), |_| {});
    format!("{}\n{}", leaf.chain_pem, leaf.key_pem)
}

pub fn with_identity(pem: &str) -> Result<Arc<ClientConfig>> {
    let chain = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?;
    Ok(finish(builder()?.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(pem.as_bytes())?)?))
}

/// TLS settings of the API server's connection to a webhook. The HTTP client sets the ALPN protocols.
pub fn api_server() -> Result<ClientConfig> {
    let mut config = builder()?.with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(config)
}

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsClientCert>> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(like_go()));
    let (_, anchors) = watch::channel(Some(Arc::new(TrustAnchors::parse(anchors())?)));
    let builder = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
        .with_protocol_versions(rustls::ALL_VERSIONS)?
        .dangerous()
        .with_custom_certificate_verifier(server_verifier(anchors, PeerRule::AnySpiffeId));
    Ok(builder)
}

fn finish(mut config: ClientConfig) -> Arc<ClientConfig> {
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = Resumption::disabled();
    Arc::new(config)
}

fn like_go() -> CryptoProvider {
    let mut provider = default_provider();
    provider.kx_groups = vec![kx_group::X25519MLKEM768, kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    // The sort is stable, so all other suites keep their order.
    provider.cipher_suites.sort_by_key(|suite| *suite != cipher_suite::TLS13_AES_128_GCM_SHA256);
    provider
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sidecar_prefers_the_same_algorithms_as_go() {
        let provider = like_go();
        assert_eq!(provider.cipher_suites[0].suite(), rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
        assert_eq!(provider.kx_groups[0].name(), rustls::NamedGroup::X25519MLKEM768);
        assert_eq!(provider.cipher_suites.len(), default_provider().cipher_suites.len());
    }
}
