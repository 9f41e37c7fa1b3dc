//! Schedulers in processes of their own.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use testkit::http::get;
use testkit::process::Process;
use testkit::{free_port, wait_until};

use crate::sidecar::{DEADLINE, Sidecar};

/// The readiness probe of the chart.
pub const PROBE: &str = "/healthz?certificate&member";

pub fn run(flags: &[String], folder: &Path) -> Process {
    Process::start(Command::new(env!("CARGO_BIN_EXE_scheduler")).args(flags).env_remove("NAMESPACE"), folder)
}

pub struct Replica {
    pub process: Process,
    pub port: u16,
    pub health: u16,
    pub metrics: u16,
    /// The port for `dapr scheduler`.
    pub cli: u16,
    id: usize,
    flags: Vec<String>,
    folder: TempDir,
}

impl Replica {
    pub fn alone() -> Self {
        Self::start(0, &[free_port()], &[])
    }

    /// Starts without a store. `peers`: the Raft ports of all replicas.
    pub fn start(id: usize, peers: &[u16], more: &[&str]) -> Self {
        Self::start_in(tempfile::tempdir().expect("a folder"), id, peers, more)
    }

    pub fn start_in(folder: TempDir, id: usize, peers: &[u16], more: &[&str]) -> Self {
        let [port, health, metrics, cli] = [(); 4].map(|()| free_port());
        let members: Vec<_> =
            peers.iter().enumerate().map(|(id, port)| format!("{id}=http://127.0.0.1:{port}")).collect();
        let mut flags = vec![
            format!("--id={id}"),
            format!("--etcd-initial-cluster={}", members.join(",")),
            format!("--etcd-data-dir={}", folder.path().display()),
            format!("--port={port}"),
            format!("--healthz-port={health}"),
            format!("--metrics-port={metrics}"),
            "--listen-address=127.0.0.1".into(),
            format!("--etcd-client-port={cli}"),
        ];
        flags.extend(more.iter().map(ToString::to_string));
        Self { process: run(&flags, folder.path()), port, health, metrics, cli, id, flags, folder }
    }

    /// Three voters, of which the first leads because it bootstraps the cluster, and their Raft ports.
    pub async fn cluster() -> ([Self; 3], [u16; 3]) {
        Self::cluster_with(&[]).await
    }

    pub async fn cluster_with(flags: &[&str]) -> ([Self; 3], [u16; 3]) {
        let peers = [(); 3].map(|()| free_port());
        let replicas = [0, 1, 2].map(|id| Self::start(id, &peers, flags));
        for replica in &replicas {
            let votes = || async { replica.status().await.filter(|status| status["voters"] == 3) };
            wait_until("three voters", DEADLINE, votes).await;
            replica.until_answer(PROBE, 200).await;
        }
        (replicas, peers)
    }

    /// Starts a process that has ended again, with its store and ports.
    pub fn start_again(&mut self) {
        self.process = run(&self.flags, self.folder.path());
    }

    /// The file of the store.
    pub fn store(&self) -> PathBuf {
        self.folder.path().join(format!("default-{}/jobs.redb", self.id))
    }

    /// Runs `scheduler repair`, and returns its messages.
    pub async fn repair(&self, flags: &[&str]) -> Result<String, String> {
        let address = format!("--address=localhost:{}", self.cli);
        crate::backup::run(&[&["repair", &address], flags].concat(), &[]).await.map(|(_, messages)| messages)
    }

    pub async fn until_logged(&self, text: &str) {
        wait_until(text, DEADLINE, || async { self.process.log().contains(text).then_some(()) }).await;
    }

    pub async fn status(&self) -> Option<Value> {
        serde_json::from_str(&get(self.health, "/readyz", &[]).await.ok()?.2).ok()
    }

    pub async fn until_answer(&self, path: &str, status: u16) {
        let has_it = || async { (get(self.health, path, &[]).await.ok()?.0 == status).then_some(()) };
        wait_until(&format!("{path} is {status}"), DEADLINE, has_it).await;
    }

    pub async fn until_metrics(&self, lines: &[&str]) {
        let has_all = |text: &str| lines.iter().all(|line| text.lines().any(|found| found == *line));
        let look = || async { has_all(&get(self.metrics, "/", &[]).await.ok()?.2).then_some(()) };
        wait_until(&lines.join(", "), DEADLINE, look).await;
    }

    /// Connects as soon as it listens.
    pub async fn sidecar(&self) -> Sidecar {
        let connect = || async { Sidecar::connect(([127, 0, 0, 1], self.port).into(), "app").await.ok() };
        wait_until("it listens", DEADLINE, connect).await
    }
}

#[tokio::test]
async fn a_data_folder_that_cannot_be_created_is_named() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let mut replica = Replica::start(0, &[free_port()], &[&format!("--etcd-data-dir={}", file.path().display())]);
    assert!(!replica.process.ends(DEADLINE).await.success());
    let log = replica.process.log();
    assert!(log.contains(&format!("cannot write to the data folder {}", file.path().display())), "{log}");
}
