//! The replicas of a scheduler. They use no TLS, because upstream's replicas accept each other's certificates only if
//! DNS resolves the names in them.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

use anyhow::{Context, Result};
use cluster::http;
use identity::client::channel;
use proto::scheduler::v1::WatchHostsRequest;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use release::image::variables_of;
use testkit::free_port;
use tokio::time::{sleep, timeout};
use tonic::Response;

use crate::server::{Server, ServerCommand, Usage};
use crate::sides::{Programs, Side};

pub const COUNT: usize = 3;
/// Time limit for the replicas to find each other, and to have a leader.
const FORMED: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(100);
/// Both sides store their files in this folder by default.
const DATA: &str = "data";

/// Stops its processes when dropped.
pub struct Replicas {
    pub side: Side,
    servers: Vec<Server>,
    /// Their ports for `dapr scheduler`.
    cli_ports: Vec<u16>,
}

impl Replicas {
    /// Starts the replicas and waits until sidecars can use all of them.
    pub async fn start(programs: &Programs, side: Side) -> Result<Self> {
        Self::start_with(programs, side, |command| command).await
    }

    /// Like [`Self::start`], with a change of each replica's command.
    pub async fn start_with(
        programs: &Programs,
        side: Side,
        change: impl Fn(ServerCommand) -> ServerCommand,
    ) -> Result<Self> {
        let commands = (0..COUNT).map(|_| ServerCommand::new(programs.path(side, "scheduler")));
        let commands = commands.collect::<Result<Vec<_>>>()?;
        let member = |(id, command): (usize, &ServerCommand)| format!("{id}=http://127.0.0.1:{}", command.ports.other);
        let members = commands.iter().enumerate().map(member).collect::<Vec<_>>().join(",");
        let cli_ports: Vec<_> = (0..COUNT).map(|_| free_port()).collect();
        let spawn = |(id, command): (usize, ServerCommand)| {
            let address = format!("127.0.0.1:{}", command.ports.grpc);
            let variables = variables_of("scheduler").iter().filter(|_| side == Side::Ours);
            change(variables.fold(command, |command, (name, value)| command.variable(name, value)))
                .flag(format!("--override-broadcast-host-port={address}"))
                .flag(format!("--id={id}"))
                .flag(format!("--etcd-initial-cluster={members}"))
                .flag(format!("--etcd-client-port={}", cli_ports[id]))
                .spawn()
        };
        let servers = commands.into_iter().enumerate().map(spawn).collect::<Result<Vec<_>>>()?;
        let mut replicas = Self { side, servers, cli_ports };
        // Each becomes ready only after it has found the others, so all of them are started first.
        replicas.servers.iter_mut().try_for_each(Server::wait_until_ready)?;
        for server in &replicas.servers {
            wait_until_formed(server, COUNT).await?;
        }
        Ok(replicas)
    }

    /// Address of each replica for sidecars.
    pub fn addresses(&self) -> Vec<String> {
        self.servers.iter().map(Server::address).collect()
    }

    /// Address of one of them for `dapr scheduler`.
    pub fn cli_address(&self) -> String {
        format!("localhost:{}", self.cli_ports[0])
    }

    /// CPU time of all replicas.
    pub fn cpu(&self) -> Result<Duration> {
        self.servers.iter().map(|server| Ok(server.usage()?.cpu)).sum()
    }

    /// Usage of each replica.
    pub fn usages(&self) -> Result<Vec<Usage>> {
        self.servers.iter().map(Server::usage).collect()
    }

    /// Usage of the replica with the most memory.
    pub fn largest_usage(&self) -> Result<Usage> {
        self.usages()?.into_iter().max_by(|a, b| a.rss.total_cmp(&b.rss)).context("there are no replicas")
    }

    /// The largest peak of memory among the running processes.
    pub fn peak(&self) -> Result<f64> {
        self.servers.iter().try_fold(0.0, |peak, server| Ok(server.usage()?.peak.max(peak)))
    }

    /// Size of the files of one replica in bytes.
    pub fn stored_bytes(&self) -> Result<u64> {
        let folder = self.servers.first().context("there are no replicas")?.path(DATA);
        size(&folder).with_context(|| format!("read the size of {}", folder.display()))
    }

    /// Kills the replica that leads the store.
    pub async fn kill_leader(&mut self) -> Result<()> {
        let leader = self.leader().await?;
        self.servers[leader].kill();
        Ok(())
    }

    /// Sends SIGTERM to the replica that leads the store, and returns its number without waiting for its end.
    pub async fn stop_leader(&self) -> Result<usize> {
        let leader = self.leader().await?;
        self.servers[leader].terminate()?;
        Ok(leader)
    }

    /// Starts a stopped replica again, and waits until sidecars can use all of them.
    pub async fn start_again(&mut self, replica: usize) -> Result<()> {
        let count = self.servers.len();
        let server = &mut self.servers[replica];
        let ended = async {
            while !server.has_ended()? {
                sleep(POLL).await;
            }
            anyhow::Ok(())
        };
        timeout(FORMED, ended).await.context("the stopped replica does not end").flatten()?;
        server.restart()?;
        wait_until_formed(server, count).await
    }

    /// Seconds from `started` until each replica has been ready, or infinity after `limit`. Not for upstream's.
    pub async fn time_until_ready(&self, started: Instant, limit: Duration) -> f64 {
        let ready = async {
            for server in &self.servers {
                while !is_ready(server).await {
                    sleep(POLL).await;
                }
            }
        };
        timeout(limit, ready).await.map_or(f64::INFINITY, |()| started.elapsed().as_secs_f64())
    }

    /// Number of the replica that leads the store.
    async fn leader(&self) -> Result<usize> {
        let leader = async {
            loop {
                if let Some(leader) = self.servers.iter().position(leads) {
                    return leader;
                }
                sleep(POLL).await;
            }
        };
        timeout(FORMED, leader).await.context("no replica says that it leads")
    }

    /// Kills all replicas and starts them again, without waiting.
    pub fn restart(&mut self) -> Result<()> {
        self.servers.iter_mut().for_each(Server::kill);
        self.servers.iter_mut().try_for_each(Server::restart)
    }
}

/// Whether the replica has a leader, votes, and has caught up. The probe of its pod alone also passes without a leader.
async fn is_ready(server: &Server) -> bool {
    let passes = async |path| server.get(path).await.is_ok();
    passes("/readyz").await && passes("/healthz?member").await
}

fn leads(server: &Server) -> bool {
    let metrics = http::get("127.0.0.1", server.ports.metrics, "/metrics");
    metrics.is_ok_and(|metrics| metrics.body.lines().any(|line| line == "etcd_server_is_leader 1"))
}

/// Waits until this replica has found the others.
async fn wait_until_formed(server: &Server, count: usize) -> Result<()> {
    let formed = timeout(FORMED, lists_all_replicas(&server.address(), count)).await;
    formed.context("the replicas do not find each other").flatten().with_context(|| server.log_tail())
}

/// Waits until a replica sends a list of all replicas to sidecars.
async fn lists_all_replicas(address: &str, count: usize) -> Result<()> {
    let mut client = SchedulerClient::new(channel(address, None)?);
    loop {
        // Upstream's replicas may refuse the call, or end it, while they still find each other.
        if let Ok(mut lists) = client.watch_hosts(WatchHostsRequest {}).await.map(Response::into_inner) {
            while let Ok(Some(list)) = lists.message().await {
                if list.hosts.len() == count {
                    return Ok(());
                }
            }
        }
        sleep(POLL).await;
    }
}

fn size(folder: &Path) -> io::Result<u64> {
    let size_of = |entry: io::Result<fs::DirEntry>| {
        let (path, metadata) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
        if metadata.is_dir() { size(&path) } else { Ok(metadata.len()) }
    };
    fs::read_dir(folder)?.map(size_of).sum()
}
