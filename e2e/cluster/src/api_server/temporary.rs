//! An API server without controllers for one test or benchmark, which can run beside the local cluster.

use anyhow::Result;
use programs::artifacts::ApiArtifacts;
use programs::cache::Cache;

use crate::api_server::{Admin, ApiServer, Ports};
use crate::processes::TemporaryProcesses;
use crate::state::State;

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
    pub fn start(free_port: fn() -> u16) -> Result<Self> {
        let artifacts = ApiArtifacts::install(&Cache::of_user()?)?;
        let processes = TemporaryProcesses::new()?;
        let state = State::at(processes.folder().into());
        let ports = Ports { api: free_port(), etcd: free_port(), etcd_peers: free_port() };
        let ApiServer { admin, authority, .. } = ApiServer::start(&artifacts, &processes, &state, ports)?;
        let (address, ca) = (ports.server(), authority.certificate().to_owned());
        Ok(Self { admin, address, ca, state, _processes: processes })
    }
}
