//! The container engine that runs the nodes: Docker or Podman.

use std::ffi::OsStr;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use programs::command::output;
use programs::modules::e2e_folder;
use programs::packages;
use rustix::process::{Resource, getrlimit};
use rustix::thread::{CapabilitySet, capability_is_in_bounding_set};
use serde_json::json;

use crate::kind::netns;
use crate::mode::Provider;
use crate::state::State;

/// kind's own variable, `docker` or `podman`.
pub const PROVIDER_VARIABLE: &str = "KIND_EXPERIMENTAL_PROVIDER";
/// In the state folder. It has the settings, images and containers of our own Podman.
pub const PODMAN_FOLDER: &str = "podman";
const PROXY_VARIABLES: [&str; 4] = ["HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"];

/// Whether nodes can start on this machine.
#[derive(Debug, Clone)]
pub enum Choice {
    Engine(Provider),
    /// Says why no container can start.
    NoEngine(String),
}

/// Asks the script `e2e/machine`, unless `e2e/run` has already done that.
pub fn choose() -> Result<Choice> {
    let ask = |_| output(Command::new(e2e_folder().join("machine")).arg("engine"));
    let answer = std::env::var("DAPRCP_ENGINE").or_else(ask)?;
    Ok(match answer.trim_end().strip_prefix("none: ") {
        Some(reason) => Choice::NoEngine(format!("no container can start here ({reason})")),
        None => Choice::Engine(serde_json::from_value(answer.trim_end().into())?),
    })
}

/// Whether the machine withholds `CAP_SYS_RESOURCE`, which raises limits and lowers scores for the OOM killer.
pub fn is_restricted() -> bool {
    !capability_is_in_bounding_set(CapabilitySet::SYS_RESOURCE).unwrap_or(true)
}

/// Removes the settings for a proxy. The cluster is on this machine, and its nodes pull no images.
pub fn without_proxy(command: &mut Command) -> &mut Command {
    PROXY_VARIABLES.into_iter().fold(command, Command::env_remove)
}

#[derive(Debug, Clone)]
pub struct Engine {
    pub provider: Provider,
    state: State,
}

impl Engine {
    pub fn of(provider: Provider, state: &State) -> Self {
        Self { provider, state: state.clone() }
    }

    pub fn name(&self) -> &'static str {
        if self.provider == Provider::Docker { "docker" } else { "podman" }
    }

    /// Installs and configures what is missing.
    pub fn prepare(&self) -> Result<()> {
        if self.provider != Provider::Podman {
            return Ok(());
        }
        packages::ensure(packages::PODMAN)?;
        // JSON strings are valid in TOML.
        let folder = |name: &str| json!(self.state.path(PODMAN_FOLDER).join(name));
        let storage = format!(
            "[storage]\ndriver = \"overlay\"\ngraphroot = {}\nrunroot = {}\n",
            folder("storage"),
            folder("run")
        );
        self.state.write("podman/storage.conf", storage)?;
        // Podman's own limits may be above those of the machine.
        let limit = |resource, wanted: u64| getrlimit(resource).maximum.unwrap_or(u64::MAX).min(wanted);
        let containers = format!(
            "[containers]\nlog_driver = \"k8s-file\"\npids_limit = 0\n\
             default_ulimits = [\"nofile={files}:{files}\", \"nproc={processes}:{processes}\"]\n\
             [engine]\ncgroup_manager = \"cgroupfs\"\nevents_logger = \"none\"\nlock_type = \"file\"\n\
             runtime = \"runc\"\ntmp_dir = {}\n\
             [network]\nnetwork_backend = \"netavark\"\nnetwork_config_dir = {}\n",
            folder("tmp"),
            json!(self.state.folder("podman/networks")?),
            files = limit(Resource::Nofile, 1 << 20),
            // Podman lowers its own limit to `kernel.pid_max`, which is at least this.
            processes = limit(Resource::Nproc, 1 << 15),
        );
        self.state.write("podman/containers.conf", containers)?;
        // kind mounts this folder, which a kernel without modules does not have.
        fs::create_dir_all("/lib/modules").context("create /lib/modules")
    }

    /// Returns a command of the engine for the containers of the cluster.
    pub fn command(&self) -> Command {
        self.client(self.name())
    }

    /// Returns the command for a program that calls the engine, such as kind.
    pub fn client(&self, program: impl AsRef<OsStr>) -> Command {
        let is_isolated = self.provider == Provider::Podman && netns::exists();
        let mut command = self.configured(if is_isolated { netns::command(program) } else { Command::new(program) });
        without_proxy(&mut command);
        command
    }

    /// Runs a command of the engine, and returns its output.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        output(self.command().args(arguments))
    }

    fn configured(&self, mut command: Command) -> Command {
        if self.provider == Provider::Podman {
            command.env("CONTAINERS_CONF", self.state.path("podman/containers.conf"));
            command.env("CONTAINERS_STORAGE_CONF", self.state.path("podman/storage.conf"));
        }
        command
    }
}
