//! Packages the chart, and installs it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use programs::command::output;
use programs::modules::e2e_folder;
use programs::ours::workspace;

use crate::api_server::{Admin, CACHE_VARIABLE, LESS_GC, cache_beside};
use crate::kind::engine::without_proxy;
use crate::mode::Mode;
use crate::options::Up;
use crate::state::State;

pub const NAMESPACE: &str = "dapr-system";
pub const RELEASE: &str = "dapr";
/// Names the scheduler to install, `rust` or `upstream`, instead of the chart's default.
pub const SCHEDULER_VARIABLE: &str = "DAPRCP_SCHEDULER";
/// File in the state folder with the values that name the sidecar, if the nodes do not have the chart's default.
pub const SIDECAR_VALUES: &str = "sidecar.yaml";
/// Flags with which Helm waits until all pods are ready. With HA, two cores need minutes to replace them one by one.
pub const WAIT: [&str; 3] = ["--wait", "--timeout", "10m"];

/// Returns a `helm` command for the cluster of this kubeconfig.
pub(crate) fn command(program: &Path, kubeconfig: &Path) -> Command {
    let mut helm = Command::new(program);
    helm.env("KUBECONFIG", kubeconfig).env(CACHE_VARIABLE, cache_beside(kubeconfig)).envs([LESS_GC]);
    without_proxy(&mut helm);
    helm
}

#[derive(Debug, Clone)]
pub struct Chart {
    pub helm: PathBuf,
    pub kubeconfig: PathBuf,
    /// Folder or package of the chart.
    pub path: PathBuf,
    /// Files with values. Later ones override earlier ones.
    pub values: Vec<PathBuf>,
}

impl Chart {
    /// Renders the chart for this cluster.
    pub fn render(&self) -> Result<String> {
        let mut helm = self.helm();
        helm.arg("template").arg(RELEASE).arg(&self.path).args(["--namespace", NAMESPACE]);
        self.add_values(&mut helm);
        output(&mut helm)
    }

    /// Returns the command that installs or upgrades the chart, and waits until it is ready.
    pub fn install(&self) -> Command {
        self.upgrade(&WAIT)
    }

    /// Installs or upgrades the chart without waiting for pods.
    pub fn install_objects(&self) -> Result<String> {
        output(&mut self.upgrade(&[]))
    }

    fn upgrade(&self, waiting: &[&str]) -> Command {
        let mut helm = self.helm();
        helm.args(["upgrade", RELEASE]).arg(&self.path);
        helm.args(["--install", "--create-namespace", "--namespace", NAMESPACE]).args(waiting);
        self.add_values(&mut helm);
        helm
    }

    fn helm(&self) -> Command {
        command(&self.helm, &self.kubeconfig)
    }

    fn add_values(&self, helm: &mut Command) {
        for file in &self.values {
            helm.arg("--values").arg::<&Path>(file);
        }
    }
}

/// Files with the values for the acceptance test, and for the scheduler that [`SCHEDULER_VARIABLE`] names.
pub fn acceptance_values() -> Vec<PathBuf> {
    acceptance_values_with(std::env::var(SCHEDULER_VARIABLE).ok().as_deref())
}

/// The same with this scheduler, or with the chart's default.
pub fn acceptance_values_with(scheduler: Option<&str>) -> Vec<PathBuf> {
    let scheduler = scheduler.map(|name| format!("values/{name}-scheduler.yaml"));
    let files = ["acceptance/values.yaml".to_owned()].into_iter().chain(scheduler).map(|file| e2e_folder().join(file));
    sidecar_values().into_iter().chain(files).collect()
}

/// The file [`SIDECAR_VALUES`] of the running cluster, if it has nodes.
pub fn sidecar_values() -> Option<PathBuf> {
    State::of_user().ok().map(|state| state.path(SIDECAR_VALUES)).filter(|file| file.exists())
}

/// Returns the requested chart with its values. By default these are the package of this repository's chart and the
/// acceptance values.
pub fn chart(options: &Up, mode: Mode, helm: PathBuf, admin: &Admin) -> Result<Chart> {
    let mut values = Vec::new();
    // Without a node each service has one process, so the replicas in the acceptance values do not apply.
    if options.values.is_empty() && mode != Mode::Processes {
        values.extend(acceptance_values());
    } else {
        values.extend(sidecar_values());
    }
    values.extend(options.values.iter().cloned());
    let path = options.chart.clone().map_or_else(|| package(&helm, &admin.kubeconfig), Ok)?;
    Ok(Chart { helm, kubeconfig: admin.kubeconfig.clone(), path, values })
}

/// Packages the chart of this repository beside the kubeconfig, in the same way as for a release.
fn package(helm: &Path, kubeconfig: &Path) -> Result<PathBuf> {
    let folder = kubeconfig.with_file_name("chart");
    let mut make = Command::new("make");
    make.args(["chart", "REGISTRY=localhost/dapr", "REVISION="]).current_dir(workspace());
    make.arg(format!("HELM={}", helm.display())).arg(format!("PACKAGES={}", folder.display()));
    // The flags of a `make` that runs this program do not apply to this one.
    output(make.env_remove("MAKEFLAGS"))?;
    Ok(folder.join(concat!("dapr-", env!("CARGO_PKG_VERSION"), ".tgz")))
}
