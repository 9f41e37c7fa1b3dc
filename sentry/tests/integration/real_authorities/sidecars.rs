//! Real sidecars call each other while sentry, in standalone mode, moves between roots. A connection is verified only
//! when it begins, so new sidecars join after each change.

use std::net::SocketAddrV4;
use std::path::PathBuf;
use std::process::Command;

use axum::Router;
use cluster::standalone::{StandaloneSidecar, configure_mesh};
use programs::cache::Cache;
use programs::upstream::{Part, Release, V1_16, V1_17, V1_18};
use serde_json::json;
use testkit::free_port;
use testkit::http::get;
use testkit::process::Process;
use tokio::task::JoinSet;

use super::installation::{Installation, Kubernetes};
use super::openbao::OpenBao;
use super::{manual, until};

/// Puts an intermediate into the mount `dapr-pki`, below an RSA root in another mount.
const INTERMEDIATE: &str = r"
bao secrets move dapr-pki unused
bao secrets enable -path=dapr-pki -max-lease-ttl=87600h pki
bao secrets enable -path=offline -max-lease-ttl=87600h pki
bao write -field=certificate offline/root/generate/internal common_name=Other organization=Shop ttl=87600h > root.pem
bao write -field=csr dapr-pki/intermediate/generate/internal common_name=Intermediate > csr.pem
bao write -field=certificate offline/root/sign-intermediate csr=@csr.pem common_name=Intermediate ttl=43800h \
  exclude_cn_from_sans=true > signed.pem
bao write dapr-pki/intermediate/set-signed certificate=@signed.pem
";

struct Sidecar {
    id: u8,
    http: u16,
    process: Process,
}

struct Mesh {
    sentry: Option<Process>,
    sidecars: Vec<Sidecar>,
    last_id: u8,
    calls: usize,
    /// Of sentry, of the application that all sidecars share, and of the sidecars themselves.
    ports: [u16; 3],
    _application: JoinSet<()>,
    folder: tempfile::TempDir,
}

impl Mesh {
    async fn new() -> Self {
        let (folder, ports) = (tempfile::tempdir().unwrap(), [(); 3].map(|()| free_port()));
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", ports[1])).await.unwrap();
        let router = Router::new().route("/ping", axum::routing::get(async || "pong"));
        let mut application = JoinSet::new();
        application.spawn(async move { axum::serve(listener, router).await.unwrap() });
        configure_mesh(folder.path(), "20s").unwrap();
        Self { sentry: None, sidecars: Vec::new(), last_id: 1, calls: 0, ports, _application: application, folder }
    }

    fn subfolder(&self, name: &str) -> PathBuf {
        let folder = self.folder.path().join(name);
        std::fs::create_dir_all(&folder).unwrap();
        folder
    }

    fn stored(&self, name: &str) -> String {
        std::fs::read_to_string(self.subfolder("creds").join(name)).unwrap_or_default()
    }

    fn command(&self, command: &str) {
        std::fs::write(self.subfolder("creds").join("ca-rotation"), command).unwrap();
    }

    async fn restart_sentry(&mut self, flags: &[String]) {
        self.sentry = None;
        let (mut sentry, health) = (Command::new(env!("CARGO_BIN_EXE_sentry")), free_port());
        sentry
            .env_clear()
            .current_dir(self.folder.path())
            .args(flags)
            .arg("--issuer-credentials")
            .arg(self.subfolder("creds"));
        sentry.args(["--config=configuration.yaml", "--root-rotation-settle=5s", "--enable-metrics=false"]);
        sentry.args([format!("--port={}", self.ports[0]), format!("--healthz-port={health}")]);
        self.sentry = Some(Process::start(&mut sentry, self.folder.path()));
        self.call_until("sentry is ready", async |_| matches!(get(health, "/healthz", &[]).await, Ok((200, ..)))).await;
    }

    fn log(&self) -> String {
        self.sentry.as_ref().unwrap().log()
    }

    /// Starts a sidecar of each release with these anchors, and lets all call each other.
    async fn join(&mut self, releases: &[&Release], anchors: &str) {
        for release in releases {
            self.last_id += 1;
            let (id, http, [sentry, application, internal]) = (self.last_id, free_port(), self.ports);
            let sidecar = StandaloneSidecar {
                app_id: &id.to_string(),
                trust_anchors: anchors,
                folder: self.folder.path(),
                sentry_port: sentry,
                http_port: http,
                grpc_port: free_port(),
                internal: SocketAddrV4::new([127, 0, 0, id].into(), internal),
            };
            let path = release.build(&Cache::of_user().unwrap(), Part::Daprd).unwrap().join("daprd");
            let (program, mut daprd) = (sidecar.program("daprd", &path), Command::new(&path));
            daprd.env_clear().envs(program.env).env("HOME", self.folder.path());
            daprd.args(program.args).arg(format!("--app-port={application}"));
            let mut process = Process::start(&mut daprd, &self.subfolder(&id.to_string()));
            until(&format!("daprd {} is ready", release.version), async || {
                assert!(process.is_running(), "{}", process.log());
                matches!(get(http, "/v1.0/healthz", &[]).await, Ok((204, ..)))
            })
            .await;
            self.sidecars.push(Sidecar { id, http, process });
        }
        self.call_until("all have called each other", async |_| true).await;
    }

    async fn call_until(&mut self, what: &str, done: impl AsyncFn(&Self) -> bool) {
        until(what, async || {
            for (from, to) in self.sidecars.iter().flat_map(|from| self.sidecars.iter().map(move |to| (from, to))) {
                let (status, _, text) =
                    get(from.http, &format!("/v1.0/invoke/{}/method/ping", to.id), &[]).await.unwrap();
                assert_eq!(status, 200, "{} called {}: {text}\n{}", from.id, to.id, from.process.log());
            }
            self.calls += self.sidecars.len().pow(2);
            done(self).await
        })
        .await;
    }

    /// Waits until sentry signs with what is stored now, and every sidecar has a certificate from it.
    async fn renew_sidecars(&mut self) {
        // Sentry reads its files every second, and a sidecar renews after at most 10 s.
        for _ in 0..2 {
            let seen = self.log().len();
            let renewed = async |mesh: &Self| {
                let log = mesh.log();
                mesh.sidecars.iter().all(|sidecar| log[seen..].contains(&format!(" app_id={} ", sidecar.id)))
            };
            self.call_until("every sidecar has renewed its certificate", renewed).await;
        }
    }

    /// Restarts sentry with flags that name another root, and goes on until sidecars with either root have met.
    async fn begin_move(&mut self, flags: &[String]) {
        self.restart_sentry(flags).await;
        self.call_until("the new issuer signs", async |mesh| mesh.stored("root-rotation.json").contains("\"sign\""))
            .await;
        self.renew_sidecars().await;
        self.join(&RELEASES, &self.stored("ca.crt")).await;
    }

    /// Leaves three sidecars that have only the new root.
    async fn finish_move(&mut self) {
        self.sidecars.drain(..self.sidecars.len() - RELEASES.len());
        self.command("retire");
        self.call_until("the old root is gone", async |mesh| mesh.stored("root-rotation.json").is_empty()).await;
        assert_eq!(self.stored("ca.crt").matches("BEGIN").count(), 1);
        self.join(&RELEASES, &self.stored("ca.crt")).await;
        self.sidecars.drain(..RELEASES.len());
    }
}

impl Drop for Mesh {
    fn drop(&mut self) {
        let log = self.sentry.as_ref().map(Process::log).unwrap_or_default();
        for line in log.lines().filter(|line| std::thread::panicking() && !line.contains("certificate issued")) {
            println!("{line}");
        }
    }
}

const RELEASES: [&Release; 3] = [&V1_16, &V1_17, &V1_18];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs OpenBao, an API server and daprd, and takes minutes"]
async fn no_call_fails_in_a_move_to_openbao_to_another_root_and_back() {
    let kubernetes = Kubernetes::start();
    Installation::new(&kubernetes).upgrade(&json!({}));
    let (bao, mut mesh) = (OpenBao::start(&kubernetes), Mesh::new().await);
    let token = kubernetes.api.state.write("token", kubernetes.token("dapr-sentry", &["--audience=openbao"])).unwrap();
    let below = |root: &str| {
        [
            format!("--external-trust-anchors={root}"),
            format!("--openbao-address={}", bao.address),
            format!("--openbao-ca={}", bao.file("vault-ca.pem")),
            format!("--openbao-token-file={}", token.display()),
            "--openbao-permitted-dns-domains=default.svc,default.svc.localhost".to_owned(),
        ]
    };
    let first = below(&bao.follow_manual("", "2160h"));
    // The same policy, for the names of a sentry in standalone mode.
    let policy = manual("sh")[0].split("\n\n").nth(1).unwrap();
    bao.script("", &policy.replace("dapr-system", "default").replace("cluster.local", "localhost"));
    mesh.restart_sentry(&[]).await;
    let built_in = mesh.stored("ca.crt");
    mesh.join(&RELEASES, &built_in).await;

    mesh.begin_move(&first).await;
    bao.seal();
    mesh.command("renew");
    mesh.call_until("the renewal fails", async |mesh| mesh.log().contains("is sealed")).await;
    mesh.restart_sentry(&first).await;
    mesh.join(&[&V1_18], &built_in).await;
    bao.unseal();
    mesh.call_until("the issuer is renewed", async |mesh| mesh.log().contains("IssuerRenewed")).await;
    mesh.renew_sidecars().await;
    mesh.join(&[&V1_16], &built_in).await;
    mesh.join(&RELEASES, &bao.file("root.pem")).await;
    mesh.finish_move().await;

    bao.script("", INTERMEDIATE);
    mesh.begin_move(&below(&bao.file("root.pem"))).await;
    assert_eq!(mesh.stored("issuer.crt").matches("BEGIN").count(), 4, "two issuers, an intermediate and a root's copy");
    mesh.finish_move().await;
    assert_eq!(mesh.stored("ca.crt").trim(), bao.file("root.pem").trim());

    mesh.begin_move(&[]).await;
    mesh.finish_move().await;
    println!("{} calls, of which none failed", mesh.calls);
}
