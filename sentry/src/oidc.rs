//! The OIDC discovery server: HTTP/1.1, with TLS if both files are configured. It reads the current trust bundle for
//! each request, and reloads the TLS files when they change.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use http::{StatusCode, header};
use identity::tls::provider;
use runtime::health::Target;
use runtime::{BoxError, CancellationToken};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::TcpListener;
use tokio::time::sleep;
use webhook_server::{Counters, Limits, Server, not_found, text};

use crate::config::TlsFiles;
use crate::core::bundle::Bundle;
use crate::core::tokens::oidc::{Discovery, DiscoveryRequest, DiscoveryResponse, Resource};
use crate::issuer::Issuer;

/// Limits of the HTTP server. Its clients may be on distant networks, and their requests have no bodies.
const LIMITS: Limits = Limits {
    connections: 512,
    per_address: 128,
    handshake: Duration::from_secs(20),
    head: Duration::from_secs(10),
    idle: Duration::from_secs(10),
    ..Limits::new(0, 0)
};
/// How often the TLS files are read.
const FILE_POLL: Duration = Duration::from_secs(5);

pub struct OidcServer {
    pub discovery: Discovery,
    pub issuer: Arc<Issuer>,
    pub tls: Option<TlsFiles>,
    /// The health target, which becomes ready when the server can answer.
    pub target: Target,
}

/// The server's TLS certificate and key, as last loaded from the files.
#[derive(Debug, Default)]
struct CurrentKey(ArcSwapOption<CertifiedKey>);

impl ResolvesServerCert for CurrentKey {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.load_full()
    }
}

impl OidcServer {
    pub async fn run(self, listener: TcpListener, stop: CancellationToken) -> Result<(), BoxError> {
        let current = Arc::new(CurrentKey::default());
        let tls = self.tls.is_some().then(|| server_config(&current)).transpose()?;
        let server = Server::new(router(&self.discovery, &self.issuer), LIMITS, Counters::default());
        tokio::select! {
            biased;
            () = server.serve(listener, tls, stop.cancelled()) => {}
            () = self.reload_files(&current) => {}
        }
        Ok(())
    }

    /// Reloads the TLS files when they change. The server is ready after the first valid ones.
    async fn reload_files(&self, current: &CurrentKey) {
        let Some(TlsFiles { cert, key }) = &self.tls else {
            self.target.ready();
            return std::future::pending().await;
        };
        let mut last: Option<(Vec<u8>, Vec<u8>)> = None;
        let mut is_reported = false;
        loop {
            let loaded = match read_files(cert, key).await {
                Ok(files) if last.as_ref() == Some(&files) => Ok(()),
                Ok(files) => certified(&files.0, &files.1).map(|certified| {
                    current.0.store(Some(Arc::new(certified)));
                    last = Some(files);
                    self.target.ready();
                    tracing::info!("OIDC server certificate loaded");
                }),
                Err(error) => Err(error.into()),
            };
            match loaded {
                Ok(()) => is_reported = false,
                Err(error) => {
                    if !std::mem::replace(&mut is_reported, true) {
                        tracing::warn!(
                            %error, cert = %cert.display(), key = %key.display(),
                            "OIDC server certificate cannot be used, waiting for a valid one"
                        );
                    }
                }
            }
            sleep(FILE_POLL).await;
        }
    }
}

async fn read_files(cert: &Path, key: &Path) -> std::io::Result<(Vec<u8>, Vec<u8>)> {
    Ok((tokio::fs::read(cert).await?, tokio::fs::read(key).await?))
}

fn certified(cert: &[u8], key: &[u8]) -> Result<CertifiedKey, BoxError> {
    let chain = CertificateDer::pem_slice_iter(cert).collect::<Result<Vec<_>, _>>()?;
    let key = PrivateKeyDer::from_pem_slice(key)?;
    Ok(CertifiedKey::from_der(chain, key, provider())?)
}

fn server_config(current: &Arc<CurrentKey>) -> Result<Arc<ServerConfig>, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider()))
        .with_protocol_versions(rustls::ALL_VERSIONS)?
        .with_no_client_auth()
        .with_cert_resolver(Arc::clone(current) as Arc<dyn ResolvesServerCert>);
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// The routes of the key set and the discovery document. They accept every HTTP method, because a forbidden host must
/// be reported before a wrong method.
pub fn router(discovery: &Discovery, issuer: &Arc<Issuer>) -> Router {
    // The prefix is literal text. So axum's checks for `:` and `*` are turned off, and braces are escaped below.
    let mut router = Router::new().without_v07_checks().fallback(not_found);
    for resource in [Resource::Keys, Resource::Configuration] {
        let path = format!("{}{}", discovery.prefix, resource.path()).replace('{', "{{").replace('}', "}}");
        let (discovery, issuer) = (Arc::new(discovery.clone()), Arc::clone(issuer));
        let answer =
            move |request: Request| std::future::ready(respond(resource, &request, &discovery, &issuer.bundle()));
        // axum would panic on a path without a leading slash, and no request could match one anyway.
        if path.starts_with('/') {
            router = router.route(&path, any(answer));
        }
    }
    router
}

fn respond(resource: Resource, request: &Request, discovery: &Discovery, bundle: &Bundle) -> Response {
    let value = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let method = request.method().as_str();
    let parts = DiscoveryRequest { method, resource, host: value("host"), forwarded_host: value("x-forwarded-host") };
    match discovery.respond(&parts, bundle.jwt.as_ref().map(|jwt| &jwt.set)) {
        DiscoveryResponse::Json(json) => {
            // Without a configured issuer, the document echoes the request's host, so a shared cache must not serve it
            // to other clients.
            let is_of_request = matches!(resource, Resource::Configuration) && discovery.issuer.is_none();
            let caching = if is_of_request { "no-store" } else { "public, max-age=3600" };
            let headers = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, caching)];
            (headers, json).into_response()
        }
        DiscoveryResponse::Text(code, reason) => text(StatusCode::from_u16(code).expect("a status code"), reason),
    }
}
