//! OpenBao with TLS, which trusts the tokens of an API server.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

use cluster::api_server::temporary::TemporaryApiServer;
use programs::cache::Cache;
use programs::command::{output, succeeds};
use serde_json::{Value, json};
use testkit::free_port;
use testkit::process::Process;

use super::installation::Kubernetes;
use super::{PATIENCE, manual, until};

pub struct OpenBao<'a> {
    process: Process,
    program: PathBuf,
    pub address: String,
    kubernetes: &'a Kubernetes,
    folder: tempfile::TempDir,
}

impl<'a> OpenBao<'a> {
    pub fn start(kubernetes: &'a Kubernetes) -> Self {
        // It also listens on the next port.
        let port = std::iter::repeat_with(free_port).find(|port| free_port() == port + 1).unwrap();
        let (folder, listen) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{port}"));
        let program = programs::backend_images::bao(&Cache::of_user().unwrap()).unwrap();
        let mut server = Command::new(&program);
        server.env_clear().args(["server", "-dev-tls", "-dev-root-token-id=root", "-dev-no-store-token"]);
        server.arg("-dev-tls-cert-dir").arg(folder.path()).arg(format!("-dev-listen-address={listen}"));
        let process = Process::start(server.env("HOME", folder.path()), folder.path());
        let bao = Self { process, program, address: format!("https://{listen}"), kubernetes, folder };
        assert!(cluster::wait_until(PATIENCE, || bao.process.log().contains("Unseal Key")), "{}", bao.process.log());
        kubernetes.kubectl(&["create", "serviceaccount", "openbao"]);
        let reviews = ["--clusterrole=system:auth-delegator", "--serviceaccount=dapr-system:openbao"];
        kubernetes.kubectl(&[&["create", "clusterrolebinding", "openbao"][..], &reviews].concat());
        bao
    }

    fn in_shell(&self, program: impl AsRef<OsStr>) -> Command {
        let (mut command, folder) = (Command::new(program), self.folder.path());
        command.env_clear().current_dir(folder).env("HOME", folder).env("PATH", self.program.parent().unwrap());
        command.env("BAO_ADDR", &self.address).env("BAO_TOKEN", "root").env("BAO_CACERT", folder.join("vault-ca.pem"));
        command
    }

    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = self.in_shell(&self.program);
        command.args(args);
        command
    }

    /// Runs a script as the administrator of a namespace, which may be empty.
    pub fn script(&self, namespace: &str, script: &str) -> String {
        output(self.in_shell("/bin/sh").env("BAO_NAMESPACE", namespace).args(["-ec", script])).unwrap()
    }

    pub fn file(&self, name: &str) -> String {
        std::fs::read_to_string(self.folder.path().join(name)).unwrap()
    }

    /// Sets up what the manual requires, types its commands with this lifetime, and returns the root.
    pub fn follow_manual(&self, namespace: &str, lifetime: &str) -> String {
        if !namespace.is_empty() {
            self.script("", &format!("bao namespace create {namespace}"));
        }
        let (TemporaryApiServer { address, ca, .. }, token) =
            (&self.kubernetes.api, self.kubernetes.token("openbao", &[]));
        let config = format!("kubernetes_host={address} kubernetes_ca_cert='{ca}' token_reviewer_jwt={token}");
        let auth =
            format!("bao auth enable kubernetes; bao write auth/kubernetes/config disable_local_ca_jwt=true {config}");
        self.script(namespace, &auth);
        self.script(namespace, &manual("sh")[0].replace("2160h", lifetime));
        self.file("root.pem")
    }

    /// The values of the manual, for this server.
    pub fn values(&self, root: &str, lifetime: &str) -> Value {
        let mut values: Value = serde_yaml::from_str(manual("yaml")[0]).unwrap();
        let external = &mut values["dapr_sentry"]["externalIssuer"];
        (external["trustAnchors"], external["lifetime"]) = (json!(root), json!(lifetime));
        external["openbao"]["address"] = json!(self.address);
        external["openbao"]["caPEM"] = json!(self.file("vault-ca.pem"));
        values
    }

    /// How many it has signed.
    pub fn issuers(&self) -> usize {
        let serials: Vec<String> =
            serde_json::from_str(&self.script("", "bao list -format=json dapr-pki/certs")).unwrap();
        serials.len() - 1
    }

    pub async fn expired_issuer(&self, namespace: &str, key: &rcgen::KeyPair) -> String {
        let csr = sentry::core::issuance::profile::issuer_request(key).unwrap();
        let sign =
            format!("bao write -field=certificate dapr-pki/root/sign-intermediate common_name=old ttl=2s csr='{csr}'");
        let (issuer, signed) = (self.script(namespace, &sign), sentry::clock::unix_now());
        until("the issuer has expired", async || sentry::clock::unix_now() > signed + 4).await;
        issuer
    }

    pub fn seal(&self) {
        self.script("", "bao operator seal");
    }

    pub fn unseal(&self) {
        let log = self.process.log();
        let key = log.lines().find_map(|line| line.strip_prefix("Unseal Key: ")).unwrap();
        assert!(succeeds(&mut self.command(&["operator", "unseal", key])));
    }
}
