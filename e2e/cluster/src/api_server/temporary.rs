//! An API server for one test or benchmark, which can run beside the local cluster.

use anyhow::Result;
use programs::artifacts::ApiArtifacts;
use programs::cache::Cache;
use programs::conda::HELM;

use crate::Cluster;
use crate::api_server::{Admin, ApiServer, Ports};
use crate::mode::{Mode, Platform};
use crate::processes::TemporaryProcesses;
use crate::state::{ClusterRecord, State};

/// Stops its processes and removes their files when dropped.
pub struct TemporaryApiServer {
    pub admin: Admin,
    pub address: String,
    /// PEM of the authority of its TLS certificate.
    pub ca: String,
    pub state: State,
    _processes: TemporaryProcesses,
}

impl TemporaryApiServer {
    /// Starts it without controllers.
    pub fn start(free_port: fn() -> u16) -> Result<Self> {
        Self::with_flags(free_port, &[])
    }

    /// Starts it with further flags, and without controllers.
    pub fn with_flags(free_port: fn() -> u16, flags: &[String]) -> Result<Self> {
        Self::start_with(free_port, flags, false)
    }

    /// Starts it with further flags and with the controllers. The returned cluster runs `kubectl` and Helm on it.
    pub fn with_controllers(free_port: fn() -> u16, flags: &[String]) -> Result<(Self, Cluster)> {
        // Nothing routes the addresses of Services here, so calls of webhooks must go to endpoints.
        let flags = [flags, &["--enable-aggregator-routing".into()]].concat();
        let server = Self::start_with(free_port, &flags, true)?;
        server.state.save_record(&ClusterRecord {
            mode: Mode::Processes,
            kubeconfig: server.admin.kubeconfig.clone(),
            kubectl: server.admin.program.clone(),
            helm: HELM.install(&Cache::of_user()?)?.join("helm"),
            platform: Platform::default(),
        })?;
        let cluster = Cluster::in_state(server.state.clone())?;
        Ok((server, cluster))
    }

    fn start_with(free_port: fn() -> u16, flags: &[String], has_controllers: bool) -> Result<Self> {
        let artifacts = ApiArtifacts::install(&Cache::of_user()?)?;
        let processes = TemporaryProcesses::new()?;
        let state = State::at(processes.folder().into());
        let ports = Ports { api: free_port(), etcd: free_port(), etcd_peers: free_port() };
        let api = ApiServer::start(&artifacts, &processes, &state, ports, flags)?;
        if has_controllers {
            api.start_controller_manager()?;
        }
        let ApiServer { admin, authority, .. } = api;
        let (address, ca) = (ports.server(), authority.certificate().to_owned());
        Ok(Self { admin, address, ca, state, _processes: processes })
    }
}
