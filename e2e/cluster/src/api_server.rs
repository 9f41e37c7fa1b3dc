//! The API server with etcd and the controllers, as plain processes on loopback.
//!
//! This directory has its certificates, and the two kinds of clusters that consist of it alone.

pub mod pki;
pub mod temporary;
pub mod without_node;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use kube::config::{KubeConfigOptions, Kubeconfig};
use programs::artifacts::ApiArtifacts;
use programs::command::{output_with_input, succeeds};
use programs::progress::say;

use crate::api_server::pki::{Authority, Role, Signed, service_account_key};
use crate::http::LOOPBACK;
use crate::kind::engine::without_proxy;
use crate::processes::{Processes, Program};
use crate::state::State;

pub const API_PORT: u16 = 6443;
const SERVICE_RANGE: &str = "10.96.0.0/16";
/// Time limit for the API server to become ready, even on a busy machine.
const READY: Duration = Duration::from_mins(2);

#[derive(Debug, Clone, Copy)]
pub struct Ports {
    pub api: u16,
    /// For clients of etcd.
    pub etcd: u16,
    /// For peers of etcd.
    pub etcd_peers: u16,
}

impl Ports {
    /// Default ports of Kubernetes and etcd.
    pub const USUAL: Self = Self { api: API_PORT, etcd: 2379, etcd_peers: 2380 };

    fn server(self) -> String {
        format!("https://{LOOPBACK}:{}", self.api)
    }
}

/// Accesses an API server as its administrator.
#[derive(Debug, Clone)]
pub struct Admin {
    /// Path of the program `kubectl`.
    pub program: PathBuf,
    pub kubeconfig: PathBuf,
}

/// Variable for the discovery cache of kubectl and Helm, which is under the home folder by default.
pub const CACHE_VARIABLE: &str = "KUBECACHEDIR";
/// Saves Helm and `kubectl` about a quarter of their CPU time.
pub const LESS_GC: (&str, &str) = ("GOGC", "800");

/// The folder for [`CACHE_VARIABLE`], which is removed together with the cluster.
pub fn cache_beside(kubeconfig: &Path) -> PathBuf {
    kubeconfig.with_file_name("discovered")
}

impl Admin {
    pub fn kubectl(&self) -> Command {
        let mut kubectl = Command::new(&self.program);
        kubectl.arg("--kubeconfig").arg(&self.kubeconfig).env(CACHE_VARIABLE, cache_beside(&self.kubeconfig));
        without_proxy(&mut kubectl).envs([LESS_GC]);
        kubectl
    }

    pub async fn connect(&self) -> Result<kube::Client> {
        kube::Client::try_from(self.config().await?).context("make a Kubernetes client")
    }

    pub async fn config(&self) -> Result<kube::Config> {
        let file = Kubeconfig::read_from(&self.kubeconfig).context("read the kubeconfig")?;
        let config = kube::Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await;
        let mut config = config.context("use the kubeconfig")?;
        // kube takes it from `HTTPS_PROXY`, but the cluster is on this machine.
        config.proxy_url = None;
        Ok(config)
    }

    pub fn is_ready(&self) -> bool {
        succeeds(self.kubectl().args(["get", "--raw=/readyz", "--request-timeout=5s"]))
    }

    /// Applies objects in JSON or YAML.
    pub fn apply(&self, manifests: &impl Display) -> Result<()> {
        let mut kubectl = self.kubectl();
        kubectl.args(["apply", "--server-side", "--force-conflicts", "-f", "-"]);
        output_with_input(&mut kubectl, &manifests.to_string()).map(drop)
    }
}

/// A running API server, to which the other parts of the cluster can be added.
pub struct ApiServer<'a> {
    artifacts: &'a ApiArtifacts,
    processes: &'a Processes,
    state: &'a State,
    ports: Ports,
    /// Signs all certificates of the cluster.
    pub authority: Authority,
    pub admin: Admin,
}

impl<'a> ApiServer<'a> {
    /// Starts etcd and the API server, and waits until the API server is ready. It gets `flags` besides its own.
    pub fn start(
        artifacts: &'a ApiArtifacts,
        processes: &'a Processes,
        state: &'a State,
        ports: Ports,
        flags: &[String],
    ) -> Result<Self> {
        let authority = Authority::generate()?;
        let server = ports.server();
        state.write("pki/ca.crt", authority.certificate())?;
        let role = Role { file: "admin.kubeconfig", user: "admin", group: Some("system:masters") };
        let kubeconfig = authority.kubeconfig(state, &role, &server)?;
        let admin = Admin { program: artifacts.kubectl.clone(), kubeconfig };
        let api = Self { artifacts, processes, state, ports, authority, admin };
        api.write_keys()?;
        say("starting etcd and the API server");
        processes.start(&api.etcd()?)?;
        processes.start(&api.api_server().args(flags))?;
        processes.wait_ready("kube-apiserver", READY, || api.admin.is_ready())?;
        Ok(api)
    }

    pub fn start_controller_manager(&self) -> Result<()> {
        let kubeconfig = self.kubeconfig("kube-controller-manager", "system:kube-controller-manager", None)?;
        self.processes.start(&self.controller_manager(&kubeconfig))
    }

    /// Creates a kubeconfig for a component of the cluster.
    pub fn kubeconfig(&self, part: &str, user: &str, group: Option<&str>) -> Result<PathBuf> {
        let file = format!("pki/{part}.kubeconfig");
        let server = self.ports.server();
        self.authority.kubeconfig(self.state, &Role { file: &file, user, group }, &server)
    }

    fn program(&self, name: &str) -> Program {
        Program::new(name, self.artifacts.kubernetes.join(name))
    }

    fn write_keys(&self) -> Result<()> {
        self.write_pair("apiserver", &self.authority.server("kube-apiserver", &["localhost", LOOPBACK])?)?;
        // The aggregation layer needs a client certificate, even if there are no aggregated servers.
        self.write_pair("front-proxy-client", &self.authority.client("front-proxy-client", None)?)?;
        self.state.write_secret("pki/sa.key", service_account_key()?)?;
        Ok(())
    }

    fn write_pair(&self, name: &str, signed: &Signed) -> Result<()> {
        self.state.write(format!("pki/{name}.crt"), &signed.certificate)?;
        self.state.write_secret(format!("pki/{name}.key"), &signed.key)?;
        Ok(())
    }

    fn etcd(&self) -> Result<Program> {
        let Ports { etcd, etcd_peers, .. } = self.ports;
        let program = Program::new("etcd", self.artifacts.etcd.join("etcd")).args([
            format!("--data-dir={}", self.state.folder("etcd")?.display()),
            // Plain HTTP, because it does not leave the loopback interface.
            format!("--listen-client-urls=http://127.0.0.1:{etcd}"),
            format!("--advertise-client-urls=http://127.0.0.1:{etcd}"),
            format!("--listen-peer-urls=http://127.0.0.1:{etcd_peers}"),
            "--logger=zap".into(),
            "--log-level=warn".into(),
            // The data of a test cluster need not survive a power failure.
            "--unsafe-no-fsync".into(),
        ]);
        Ok(program)
    }

    fn pki(&self, flag: &str, file: &str) -> String {
        format!("--{flag}={}", self.state.path("pki").join(file).display())
    }

    fn api_server(&self) -> Program {
        let issuer = "https://kubernetes.default.svc.cluster.local";
        self.program("kube-apiserver").args([
            format!("--etcd-servers=http://127.0.0.1:{}", self.ports.etcd),
            format!("--advertise-address={LOOPBACK}"),
            format!("--bind-address={LOOPBACK}"),
            format!("--secure-port={}", self.ports.api),
            format!("--service-cluster-ip-range={SERVICE_RANGE}"),
            "--authorization-mode=Node,RBAC".into(),
            "--enable-admission-plugins=NodeRestriction".into(),
            "--allow-privileged=true".into(),
            "--endpoint-reconciler-type=lease".into(),
            self.pki("client-ca-file", "ca.crt"),
            self.pki("tls-cert-file", "apiserver.crt"),
            self.pki("tls-private-key-file", "apiserver.key"),
            self.pki("requestheader-client-ca-file", "ca.crt"),
            "--requestheader-allowed-names=front-proxy-client".into(),
            "--requestheader-extra-headers-prefix=X-Remote-Extra-".into(),
            "--requestheader-group-headers=X-Remote-Group".into(),
            "--requestheader-username-headers=X-Remote-User".into(),
            self.pki("proxy-client-cert-file", "front-proxy-client.crt"),
            self.pki("proxy-client-key-file", "front-proxy-client.key"),
            self.pki("service-account-key-file", "sa.key"),
            self.pki("service-account-signing-key-file", "sa.key"),
            format!("--service-account-issuer={issuer}"),
        ])
    }

    fn controller_manager(&self, kubeconfig: &Path) -> Program {
        self.program("kube-controller-manager").args([
            format!("--kubeconfig={}", kubeconfig.display()),
            "--leader-elect=false".into(),
            // Without a port, it can run beside another controller manager.
            "--secure-port=0".into(),
            "--use-service-account-credentials=true".into(),
            format!("--service-cluster-ip-range={SERVICE_RANGE}"),
            self.pki("service-account-private-key-file", "sa.key"),
            self.pki("root-ca-file", "ca.crt"),
        ])
    }
}
