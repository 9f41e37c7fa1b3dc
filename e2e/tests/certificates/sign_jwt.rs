//! A JWT-SVID that an unmodified sidecar sends to a peer. The peer finds the keys by OIDC discovery, and verifies the
//! token with a library that sentry does not use. All programs are plain processes on loopback.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use cluster::http;
use cluster::processes::{Program, TemporaryProcesses};
use cluster::standalone::StandaloneSidecar;
use jsonwebtoken::jwk::JwkSet;
use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode, decode_header};
use programs::cache::Cache;
use programs::upstream::{Part, V1_18};
use serde::Deserialize;
use tokio::task::JoinSet;

e2e::tests! {
    PROCESSES.with(&[Daprd]).short() => [a_peer_of_daprd_gets_a_jwt_svid_for_its_own_audience_only],
}

const READY: Duration = Duration::from_mins(1);
const HOST: &str = "127.0.0.1";
const HEADER: &str = "x-token";
/// Without name resolution daprd would announce itself in the network.
const CONFIGURATION: &str = r#"
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: { name: standalone }
spec:
  mtls: { enabled: true }
  nameResolution: { component: kubernetes, version: v1, configuration: { template: "127.0.0.1:{{.Port}}" } }
"#;

#[derive(Deserialize)]
struct Provider {
    issuer: String,
    jwks_uri: String,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Claims {
    aud: Vec<String>,
    sub: String,
}

/// An MCP server that keeps the first token that it gets, and refuses all requests.
struct Peer {
    port: u16,
    token: Arc<OnceLock<String>>,
    _server: JoinSet<()>,
}

impl Peer {
    async fn start() -> Result<Self> {
        let listener = tokio::net::TcpListener::bind((HOST, 0)).await?;
        let port = listener.local_addr()?.port();
        let token = Arc::new(OnceLock::new());
        let received = token.clone();
        let router = Router::new().fallback(async move |headers: HeaderMap| {
            if let Some(text) = headers.get(HEADER).and_then(|value| value.to_str().ok()) {
                received.get_or_init(|| text.to_owned());
            }
            StatusCode::UNAUTHORIZED
        });
        let mut server = JoinSet::new();
        server.spawn(async move {
            // `serve` only returns when it fails.
            let _ = axum::serve(listener, router).await;
        });
        Ok(Self { port, token, _server: server })
    }

    /// The resource for which daprd connects to this server with a token for `audience`.
    fn resource(&self, audience: &str) -> String {
        format!(
            "apiVersion: dapr.io/v1alpha1\nkind: MCPServer\nmetadata: {{ name: peer }}\nspec:\n  ignoreErrors: true\n  \
             endpoint:\n    streamableHTTP:\n      url: http://{HOST}:{}\n      \
             auth: {{ spiffe: {{ jwt: {{ header: {HEADER}, audience: {audience} }} }} }}\n",
            self.port
        )
    }
}

/// Starts sentry as an OIDC provider.
fn start_sentry(processes: &TemporaryProcesses, [grpc, health, oidc]: [u16; 3]) -> Result<()> {
    let root = processes.folder();
    let program = Program::new("sentry", programs::ours::programs()?.join("sentry")).args([
        format!("--config={}", root.join("configuration.yaml").display()),
        format!("--issuer-credentials={}", root.join("credentials").display()),
        format!("--healthz-listen-address={HOST}"),
        "--jwt-enabled".into(),
        format!("--jwt-issuer=http://{HOST}:{oidc}"),
        "--oidc-enabled".into(),
        "--oidc-server-tls-enabled=false".into(),
        format!("--oidc-server-listen-address={HOST}"),
        format!("--oidc-server-listen-port={oidc}"),
    ]);
    processes.start_server(&program.on_loopback(grpc, health), health, "/healthz", 200)
}

fn start_daprd(processes: &TemporaryProcesses, sentry: u16) -> Result<()> {
    let root = processes.folder();
    let anchors = std::fs::read_to_string(root.join("credentials/ca.crt")).context("read the trust anchors")?;
    let daprd = V1_18.build(&Cache::of_user()?, Part::Daprd)?.join("daprd");
    let [http, grpc, internal] = [(); 3].map(|()| testkit::free_port());
    let sidecar = StandaloneSidecar {
        app_id: "buyer",
        trust_anchors: &anchors,
        folder: root,
        sentry_port: sentry,
        http_port: http,
        grpc_port: grpc,
        internal: SocketAddrV4::new(Ipv4Addr::LOCALHOST, internal),
    };
    processes.start(&sidecar.program("daprd", &daprd).args(["--sentry-request-jwt-audiences=bank,shop"]))
}

/// Returns the claims of a token. Fails unless the provider on this port signed it for `audience`.
fn verify(token: &str, provider: u16, audience: &str) -> Result<Claims> {
    let fetch = |path: &str| http::get(HOST, provider, path).map(|answer| answer.body);
    let found: Provider = serde_json::from_str(&fetch("/.well-known/openid-configuration")?)?;
    let path =
        found.jwks_uri.strip_prefix(&format!("http://{HOST}:{provider}")).context("the keys are on another host")?;
    let keys: JwkSet = serde_json::from_str(&fetch(path)?)?;
    let key_id = decode_header(token)?.kid.context("the token names no key")?;
    let key = DecodingKey::from_jwk(keys.find(&key_id).context("the token's key is not published")?)?;
    let mut rules = Validation::new(Algorithm::RS256);
    rules.set_issuer(&[found.issuer]);
    rules.set_audience(&[audience]);
    rules.set_required_spec_claims(&["exp", "iss", "aud", "sub", "nbf"]);
    rules.validate_nbf = true;
    Ok(decode(token, &key, &rules)?.claims)
}

async fn a_peer_of_daprd_gets_a_jwt_svid_for_its_own_audience_only() -> Result<()> {
    let peer = Peer::start().await?;
    let processes = TemporaryProcesses::new()?;
    let root = processes.folder();
    for name in ["credentials", "resources"] {
        std::fs::create_dir(root.join(name))?;
    }
    std::fs::write(root.join("configuration.yaml"), CONFIGURATION)?;
    std::fs::write(root.join("resources/peer.yaml"), peer.resource("shop"))?;
    let ports @ [sentry, _, provider] = [(); 3].map(|()| testkit::free_port());
    start_sentry(&processes, ports)?;
    start_daprd(&processes, sentry)?;
    processes.wait_ready("daprd", READY, || peer.token.get().is_some())?;

    let token = peer.token.get().context("the peer has no token")?;
    let claims = verify(token, provider, "shop")?;
    assert_eq!(claims, Claims { aud: vec!["shop".into()], sub: "spiffe://public/ns/default/buyer".into() });
    Ok(())
}
