//! daprd without Kubernetes: a plain process on loopback, whose only service of the control plane is sentry.

use std::net::SocketAddrV4;
use std::path::Path;

use cluster::processes::Program;

#[derive(Debug)]
pub struct StandaloneSidecar<'a> {
    pub app_id: &'a str,
    /// Trust anchors in PEM.
    pub trust_anchors: &'a str,
    /// Has the file `configuration.yaml` and the folder `resources`.
    pub folder: &'a Path,
    pub sentry_port: u16,
    pub http_port: u16,
    pub grpc_port: u16,
    /// Address for calls of other sidecars.
    pub internal: SocketAddrV4,
}

impl StandaloneSidecar<'_> {
    /// Returns the program `daprd` with the environment and the flags of this sidecar.
    pub fn program(&self, name: &str, daprd: &Path) -> Program {
        Program::new(name, daprd)
            .env("DAPR_TRUST_ANCHORS", self.trust_anchors)
            .env("NAMESPACE", "default")
            .env("DAPR_CONTROLPLANE_NAMESPACE", "default")
            .args([
                format!("--app-id={}", self.app_id),
                "--enable-mtls".into(),
                format!("--sentry-address=127.0.0.1:{}", self.sentry_port),
                format!("--config={}", self.folder.join("configuration.yaml").display()),
                format!("--resources-path={}", self.folder.join("resources").display()),
                "--dapr-listen-addresses=127.0.0.1".into(),
                format!("--dapr-http-port={}", self.http_port),
                format!("--dapr-grpc-port={}", self.grpc_port),
                format!("--dapr-internal-grpc-listen-address={}", self.internal.ip()),
                format!("--dapr-internal-grpc-port={}", self.internal.port()),
                "--enable-metrics=false".into(),
                "--placement-host-address=".into(),
                "--scheduler-host-address=".into(),
            ])
    }
}
