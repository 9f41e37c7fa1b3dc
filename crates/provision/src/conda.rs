//! Prebuilt programs from conda-forge.

use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};

use crate::cache::{Cache, Entry};
use crate::command;

/// The programs that can install a package, in the order of preference.
const CLIENTS: [&str; 3] = ["micromamba", "mamba", "conda"];

#[derive(Debug)]
pub struct Package {
    name: &'static str,
    pub version: &'static str,
    /// Further packages that are installed along with this one, in the same version.
    with: &'static [&'static str],
}

/// `kubeadm`, `kubelet`, `kube-proxy`, the API server, the controller manager and the scheduler.
pub const KUBERNETES: Package = Package::of("kubernetes-server", "1.34.3");
/// The oldest Kubernetes release that `docs/support.md` lists as supported.
pub const OLDEST_KUBERNETES: Package = Package { version: "1.30.3", ..KUBERNETES };
pub const KUBECTL: Package = Package { name: "kubernetes-client", ..KUBERNETES };
pub const HELM: Package = Package::of("kubernetes-helm", "3.19.0");
/// Helm 4, which uses server-side apply.
pub const HELM_4: Package = Package { version: "4.2.0", ..HELM };
pub const ETCD: Package = Package::of("etcd", "3.4.16");
pub const COREDNS: Package = Package::of("coredns", "1.8.4");
pub const MINIO: Package = Package::of("minio-server", "2025.01.20.14.49.07");
pub const VALKEY: Package = Package::of("valkey-server", "9.1.0");
/// The Prometheus server alone: this package has no `promtool`.
pub const PROMETHEUS: Package = Package::of("prometheus", "2.34.0");
/// `crane`, which is both a client for container registries and a small registry.
pub const CRANE: Package = Package::of("crane", "0.21.6");
pub const COSIGN: Package = Package::of("cosign", "3.0.4");
pub const PYTHON: Package = Package::of("python", "3.12.15");
pub const ACTIONLINT: Package = Package::of("actionlint", "1.7.12");
/// The newest Rust compiler for which conda-forge has the standard libraries of both amd64 and arm64.
pub const RUST: Package = Package {
    with: &["rust-std-aarch64-unknown-linux-gnu", "rust-std-x86_64-unknown-linux-gnu"],
    ..Package::of("rust", "1.94.0")
};

impl Package {
    const fn of(name: &'static str, version: &'static str) -> Self {
        Self { name, version, with: &[] }
    }

    /// Returns the folder with the programs, and installs the package if it is not in the cache.
    pub fn install(&self, cache: &Cache) -> Result<PathBuf> {
        // This process runs only one installation at a time, because all share one download folder.
        static TURN: Mutex<()> = Mutex::new(());
        let entry = Entry { name: self.name, version: self.version, recipe: b"conda-forge" };
        let installed = cache.get(&entry, |to, log| {
            let client = CLIENTS.into_iter().find_map(command::find).context(
                "micromamba is missing (mamba or conda also work): it installs Helm, kubectl and the backends",
            )?;
            let mut create = Command::new(client);
            create.args(["create", "--yes", "--override-channels", "--channel=conda-forge", "--prefix"]);
            create.arg(to.join("env"));
            create.args([self.name].iter().chain(self.with).map(|name| format!("{name}={}", self.version)));
            create.env("CONDA_PKGS_DIRS", cache.root().join("conda-packages")).env("CONDA_REGISTER_ENVS", "false");
            let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
            command::logged(&mut create, log)
        })?;
        Ok(installed.join("env/bin"))
    }
}
