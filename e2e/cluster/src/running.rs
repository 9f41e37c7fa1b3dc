//! Access to the running cluster for tests and for the quick start.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use programs::cache::Cache;
use programs::command::output;
use programs::conda::HELM_4;
use programs::images::Image;
use programs::registry::Loadable;

use crate::api_server::Admin;
use crate::control_plane::helm;
use crate::kind::credentials::Credentials;
use crate::kind::engine::Engine;
use crate::kind::loaded_images::{self, Before};
use crate::mode::Mode;
use crate::nodes::{self, Nodes};
use crate::process::{Identity, in_cgroup};
use crate::state::{ClusterRecord, State};

/// The cluster that `e2e up` started.
#[derive(Debug, Clone)]
pub struct Cluster {
    state: State,
    record: ClusterRecord,
}

impl Cluster {
    pub fn current() -> Result<Self> {
        Self::in_state(State::of_user()?)
    }

    pub fn in_state(state: State) -> Result<Self> {
        let record = state.record()?.context("no cluster is running; start one with `e2e up`")?;
        Ok(Self { state, record })
    }

    pub fn record(&self) -> &ClusterRecord {
        &self.record
    }

    pub fn mode(&self) -> Mode {
        self.record.mode
    }

    /// The administrator's kubeconfig. The server's address can be reached from this machine.
    pub fn kubeconfig(&self) -> &Path {
        &self.record.kubeconfig
    }

    /// The logs are in its folder `logs`.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the command without running it.
    pub fn kubectl_command<S: AsRef<std::ffi::OsStr>>(&self, arguments: impl IntoIterator<Item = S>) -> Command {
        let mut kubectl = self.admin().kubectl();
        kubectl.args(arguments);
        kubectl
    }

    /// Runs `kubectl` and returns its output.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        output(&mut self.kubectl_command(arguments))
    }

    /// Returns a `helm` command for this cluster.
    pub fn helm(&self) -> Command {
        helm::command(&self.record.helm, self.kubeconfig())
    }

    /// The same with Helm 4.
    pub fn helm_4(&self) -> Result<Command> {
        Ok(helm::command(&HELM_4.install(&Cache::of_user()?)?.join("helm"), self.kubeconfig()))
    }

    pub fn admin(&self) -> Admin {
        Admin { program: self.record.kubectl.clone(), kubeconfig: self.record.kubeconfig.clone() }
    }

    pub fn nodes(&self) -> Result<Nodes> {
        let provider = self.state.provider()?.context("this cluster has no nodes; it needs Docker or Podman")?;
        Ok(Nodes { engine: Engine::of(provider, &self.state) })
    }

    /// Adds an image to all nodes, so that pods with `imagePullPolicy: IfNotPresent` can use it.
    pub fn load_image(&self, image: &Image) -> Result<()> {
        self.load(&Loadable::Assembled(image.clone()), &nodes::ALL).map(drop)
    }

    /// Adds an image to these nodes, unless they have it.
    pub fn load(&self, image: &Loadable, to: &[&str]) -> Result<Before> {
        loaded_images::load(image, to, &self.nodes()?, &self.state)
    }

    pub fn credentials(&self) -> Result<Credentials> {
        Credentials::of(&self.state)
    }

    /// Returns the processes of a container, which share this machine's kernel. There is at least one.
    pub fn container_processes(&self, namespace: &str, pod: &str, container: &str) -> Result<Vec<Identity>> {
        let path = format!(
            "jsonpath={{.spec.nodeName}} {{.status.containerStatuses[?(@.name=='{container}')].containerID}}{{.status.initContainerStatuses[?(@.name=='{container}')].containerID}}"
        );
        let found = self.kubectl(&["get", "pod", "--namespace", namespace, pod, "-o", &path])?;
        let (node, id) = found
            .trim()
            .split_once(" containerd://")
            .with_context(|| format!("pod {namespace}/{pod} has no running container {container}"))?;
        let (processes, nodes) = (in_cgroup(id), self.nodes()?);
        anyhow::ensure!(!processes.is_empty(), "{container} of pod {namespace}/{pod} has no process on this machine");
        Ok(processes.into_iter().map(|process| process.on_node(&nodes, node)).collect())
    }

    pub fn api_server_processes(&self) -> Result<Vec<Identity>> {
        self.container_processes("kube-system", &format!("kube-apiserver-{}", nodes::CONTROL_PLANE), "kube-apiserver")
    }
}
