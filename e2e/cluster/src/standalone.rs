//! daprd without Kubernetes: a plain process on loopback, whose only service of the control plane is sentry.

use std::net::SocketAddrV4;
use std::path::Path;

use serde_json::json;

use crate::processes::Program;

/// Prepares a folder for sidecars that call each other. An app id is the last part of its sidecar's loopback address.
pub fn configure_mesh(folder: &Path, certificate_ttl: &str) -> std::io::Result<()> {
    let names = json!({"template": "127.0.0.{{.ID}}:{{.Port}}"});
    let configuration = json!({
        "apiVersion": "dapr.io/v1alpha1",
        "kind": "Configuration",
        "metadata": {"name": "standalone"},
        "spec": {
            "mtls": {"enabled": true, "workloadCertTTL": certificate_ttl, "allowedClockSkew": "2s"},
            "nameResolution": {"component": "kubernetes", "version": "v1", "configuration": names},
        },
    });
    std::fs::create_dir(folder.join("resources"))?;
    std::fs::write(folder.join("configuration.yaml"), configuration.to_string())
}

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
            .env("DAPR_HOST_IP", "127.0.0.1")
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
