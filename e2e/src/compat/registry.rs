//! A registry of images on loopback.

use anyhow::Result;
use cluster::processes::{Program, TemporaryProcesses};
use programs::cache::Cache;
use programs::conda::CRANE;

/// Starts an empty registry, which runs until the result is dropped. The test must declare the program `Crane`.
pub fn start(port: u16) -> Result<TemporaryProcesses> {
    let (processes, crane) = (TemporaryProcesses::new()?, CRANE.install(&Cache::of_user()?)?.join("crane"));
    let registry = Program::new("registry", crane).args(["registry", "serve", &format!("--address=127.0.0.1:{port}")]);
    processes.start_server(&registry, port, "/v2/", 200).map(|()| processes)
}
