//! The container engine that runs the nodes: Docker or Podman.

use std::ffi::OsStr;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use programs::command::{find, output, succeeds};
use programs::packages;
use rustix::process::{Resource, getrlimit};
use rustix::thread::{CapabilitySet, capability_is_in_bounding_set};
use serde_json::json;

use crate::mode::Provider;
use crate::netns;
use crate::state::State;

/// kind's own variable, `docker` or `podman`.
pub const PROVIDER_VARIABLE: &str = "KIND_EXPERIMENTAL_PROVIDER";
/// In the state folder. It has the settings, images and containers of our own Podman.
pub const PODMAN_FOLDER: &str = "podman";
const PROXY_VARIABLES: [&str; 4] = ["HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"];

/// What this machine has.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct Machine {
    /// The Docker daemon answers, and was not excluded by [`PROVIDER_VARIABLE`].
    pub docker: bool,
    /// Podman is installed or can be, and was not excluded.
    pub podman: bool,
    pub root: bool,
    /// No process may have `CAP_SYS_RESOURCE`. Docker then cannot start a privileged container.
    pub restricted: bool,
}

impl Machine {
    pub fn look() -> Self {
        let asked = std::env::var(PROVIDER_VARIABLE).unwrap_or_default();
        Self {
            docker: asked != "podman" && succeeds(Command::new("docker").arg("info")),
            podman: asked != "docker" && (find("podman").is_some() || packages::can_install()),
            root: rustix::process::geteuid().is_root(),
            restricted: is_restricted(),
        }
    }

    /// Returns the engine to use, if there is one.
    pub fn choose(self) -> Option<Provider> {
        match self {
            Self { docker: true, restricted: false, .. } | Self { docker: true, podman: false, .. } => {
                Some(Provider::Docker)
            }
            Self { podman: true, root: true, .. } => Some(Provider::Podman),
            Self { podman: true, .. } => Some(Provider::RootlessPodman),
            Self { .. } => None,
        }
    }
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

    /// Returns a command of the engine that can reach registries.
    pub fn online(&self) -> Command {
        self.configured(Command::new(self.name()))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_is_preferred_unless_it_cannot_start_a_node() {
        let both = Machine { docker: true, podman: true, root: true, restricted: false };
        assert_eq!(both.choose(), Some(Provider::Docker));
        assert_eq!(Machine { restricted: true, ..both }.choose(), Some(Provider::Podman));
        assert_eq!(Machine { docker: false, root: false, ..both }.choose(), Some(Provider::RootlessPodman));
        assert_eq!(Machine { root: true, ..Machine::default() }.choose(), None);
    }
}
