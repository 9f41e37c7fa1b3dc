//! A real sentry process on free ports of the loopback interface.

use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};

use identity::{PeerRule, SpiffeId, TrustAnchors, client, tls};
use proto::sentry::v1::ca_client::CaClient;
use proto::sentry::v1::{SignCertificateRequest, SignCertificateResponse};
use sentry::core::bundle::StoredX509;
use tempfile::TempDir;
use testkit::free_port;
use testkit::http::get;
use testkit::process::Process;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tonic::Status;
use tonic::transport::Channel;

/// Longer than any start on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// SPIFFE ID of a sentry in standalone mode with default flags.
pub const STANDALONE_SENTRY: &str = "spiffe://localhost/ns/default/dapr-sentry";

pub struct Sentry {
    pub process: Process,
    pub dir: TempDir,
    pub grpc: u16,
    pub health: u16,
    pub metrics: u16,
    pub oidc: u16,
}

/// Flags, files and environment of a sentry.
pub struct Start {
    pub program: std::path::PathBuf,
    pub dir: TempDir,
    pub flags: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// Port of the OIDC server, if the test must know it before the start.
    pub oidc: Option<u16>,
}

impl Start {
    /// Standalone mode with an empty configuration file and an empty credentials directory.
    pub fn standalone() -> Self {
        let (program, dir) = (env!("CARGO_BIN_EXE_sentry").into(), tempfile::tempdir().unwrap());
        let start = Self { program, dir, flags: Vec::new(), environment: Vec::new(), oidc: None };
        std::fs::write(start.dir.path().join("config.yaml"), "").unwrap();
        std::fs::create_dir(start.dir.path().join("creds")).unwrap();
        let path = |name: &str| start.dir.path().join(name).display().to_string();
        let flags = ["--config", &path("config.yaml"), "--issuer-credentials", &path("creds")];
        let flags = flags.map(str::to_owned).to_vec();
        Self { flags, ..start }
    }

    pub fn flag(mut self, flag: &str) -> Self {
        self.flags.push(flag.to_owned());
        self
    }

    pub fn variable(mut self, name: &str, value: impl Into<String>) -> Self {
        self.environment.push((name.to_owned(), value.into()));
        self
    }

    pub fn config(self, yaml: &str) -> Self {
        std::fs::write(self.dir.path().join("config.yaml"), yaml).unwrap();
        self
    }

    pub fn file(self, name: &str, content: impl AsRef<[u8]>) -> Self {
        std::fs::write(self.dir.path().join("creds").join(name), content).unwrap();
        self
    }

    pub fn bundle(self, stored: &StoredX509) -> Self {
        self.file("ca.crt", &stored.anchors).file("issuer.crt", &stored.chain).file("issuer.key", &stored.key)
    }

    pub fn spawn(self) -> Sentry {
        let [grpc, health, metrics, free] = [(); 4].map(|()| free_port());
        let oidc = self.oidc.unwrap_or(free);
        let mut sentry = Command::new(&self.program);
        sentry
            .args(&self.flags)
            // Go's spelling of flags.
            .args(["-port", &grpc.to_string(), "-healthz-port", &health.to_string()])
            .args(["--metrics-port", &metrics.to_string()])
            .args(["--oidc-server-listen-port", &oidc.to_string()])
            .env_remove("NAMESPACE")
            .envs(self.environment);
        Sentry { process: Process::start(&mut sentry, self.dir.path()), dir: self.dir, grpc, health, metrics, oidc }
    }

    /// Starts sentry and waits until it is ready.
    pub async fn ready(self) -> Sentry {
        let mut sentry = self.spawn();
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Ok((200, _, _)) = get(sentry.health, "/healthz", &[]).await {
                return sentry;
            }
            assert!(sentry.process.is_running(), "sentry ended: {}", sentry.log());
            assert!(Instant::now() < deadline, "sentry is not ready: {}", sentry.log());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Starts sentry and waits until it ends.
    pub async fn ended(self) -> (ExitStatus, String) {
        let mut sentry = self.spawn();
        (sentry.end().await, sentry.log())
    }
}

impl Sentry {
    pub fn log(&self) -> String {
        self.process.log()
    }

    pub fn creds(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.dir.path().join("creds").join(name)).unwrap()
    }

    /// A connection that trusts `anchors` and expects sentry's SPIFFE ID `id`.
    pub fn channel(&self, anchors: Vec<u8>, id: &str) -> Channel {
        let anchors = Arc::new(TrustAnchors::parse(anchors).unwrap());
        let (_tx, rx) = watch::channel(Some(anchors));
        let rule = PeerRule::Exactly(SpiffeId::parse(id).unwrap());
        let tls = tls::client_anonymous(rx, rule);
        client::channel(&format!("127.0.0.1:{}", self.grpc), Some(tls)).unwrap()
    }

    pub async fn sign(&self, request: SignCertificateRequest) -> Result<SignCertificateResponse, Status> {
        let channel = self.channel(self.creds("ca.crt"), STANDALONE_SENTRY);
        CaClient::new(channel).sign_certificate(request).await.map(tonic::Response::into_inner)
    }

    /// The certificates that sentry presents.
    pub async fn serving_chain(&self) -> Vec<Vec<u8>> {
        let anchors = Arc::new(TrustAnchors::parse(self.creds("ca.crt")).unwrap());
        let (_tx, rx) = watch::channel(Some(anchors));
        let config = tls::client_anonymous(rx, PeerRule::AnySpiffeId);
        let tcp = TcpStream::connect(("127.0.0.1", self.grpc)).await.unwrap();
        let name = "localhost".try_into().unwrap();
        let stream = tokio_rustls::TlsConnector::from(config).connect(name, tcp).await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        stream.get_ref().1.peer_certificates().unwrap().iter().map(|der| der.to_vec()).collect()
    }

    /// Value of a series, or the sum of all series of a metric.
    pub async fn metric(&self, name: &str) -> Option<f64> {
        let (_, _, text) = get(self.metrics, "/", &[]).await.unwrap();
        let is_it = |line: &&str| line.split([' ', '{']).next() == Some(name) || line.starts_with(&format!("{name} "));
        let values = text.lines().filter(is_it).filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        values.reduce(|sum, value| sum + value)
    }

    /// Waits until it ends by itself.
    pub async fn end(&mut self) -> ExitStatus {
        self.process.ends(PATIENCE).await
    }
}
