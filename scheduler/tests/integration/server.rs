//! Schedulers in the process of the test.

use scheduler::Scheduler;
use scheduler::args::{Args, Environment};
use tempfile::TempDir;

use crate::sidecar::{DEADLINE, Sidecar};

/// A scheduler that runs until it is dropped. Its store is in `folder`.
pub struct Server {
    pub scheduler: Scheduler,
    folder: TempDir,
}

impl Server {
    /// Starts a single replica.
    pub async fn start() -> Self {
        Self::start_in(tempfile::tempdir().expect("a folder"), &[]).await
    }

    pub async fn start_in(folder: TempDir, flags: &[&str]) -> Self {
        let alone = "--etcd-initial-cluster=dapr-scheduler-server-0=http://127.0.0.1:0";
        Self::member(folder, &[&[alone], flags].concat()).await
    }

    /// Starts a cluster of three replicas, and waits until all have votes. Before that it cannot lose one.
    pub async fn cluster() -> [Self; 3] {
        let peers = peers();
        let start = |number| Self::replica(number, &peers);
        let (first, second, third) = tokio::join!(start(0), start(1), start(2));
        let servers = [first, second, third];
        let vote = || async { servers.iter().all(|server| server.scheduler.node.status().voters == 3).then_some(()) };
        testkit::wait_until("all replicas have votes", DEADLINE, vote).await;
        servers
    }

    /// Starts a replica that knows these peers. Its address for sidecars is its number with port 1.
    pub async fn replica(number: u8, peers: &[String]) -> Self {
        Self::replica_with(number, peers, &[]).await
    }

    pub async fn replica_with(number: u8, peers: &[String], more: &[&str]) -> Self {
        let flags = [
            format!("--id={number}"),
            format!("--override-broadcast-host-port={number}:1"),
            format!("--etcd-initial-cluster={}", peers.join(",")),
        ];
        let flags: Vec<_> = flags.iter().map(String::as_str).chain(more.iter().copied()).collect();
        Box::pin(Self::member(tempfile::tempdir().expect("a folder"), &flags)).await
    }

    /// Starts a replica with these flags.
    pub async fn member(folder: TempDir, flags: &[&str]) -> Self {
        let data = format!("--etcd-data-dir={}", folder.path().display());
        let places = [
            "--port=0",
            "--listen-address=127.0.0.1",
            "--healthz-port=0",
            "--etcd-client-port=0",
            "--enable-metrics=false",
            &data,
        ];
        let args: Args = runtime::args::try_parse("scheduler", &[&places, flags].concat()).expect("valid flags");
        let config = args.into_config(&Environment::default()).expect("a configuration");
        // The store is closed a moment after its scheduler stopped.
        let opened = || async { scheduler::start(config.clone()).await.ok() };
        Self { scheduler: testkit::wait_until("the scheduler starts", DEADLINE, opened).await, folder }
    }

    /// Stops the scheduler and returns the folder of its store.
    pub async fn stop(self) -> TempDir {
        self.scheduler.tasks.stop_token().cancel();
        self.scheduler.node.shutdown().await;
        drop(self.scheduler);
        self.folder
    }

    pub fn leads(&self) -> bool {
        self.scheduler.node.leads_until().is_some()
    }

    /// Connects a sidecar of this app.
    pub async fn sidecar(&self, app_id: &str) -> Sidecar {
        Sidecar::connect(self.scheduler.address, app_id).await.expect("it listens")
    }
}

/// Makes up the addresses of three replicas for each other.
pub fn peers() -> [String; 3] {
    [0, 1, 2].map(|replica| format!("{replica}=http://127.0.0.1:{}", testkit::free_port()))
}
