//! Replicas in this process, with logs on disk.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use proto::placement::v1::Host;
use testkit::{free_port, wait_until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, MutexGuard};

use super::{DEADLINE, Server, Stream};

/// A replica that starts late joins within a second. The rest is for a busy machine.
const JOIN_DEADLINE: Duration = Duration::from_secs(15);
/// A lease of this age has two more seconds.
const FRESH_LEASE: Duration = Duration::from_secs(1);

/// Several clusters at once would delay each other's heartbeats, and followers campaign after 1.5 s of silence.
pub static ONE_CLUSTER: Mutex<()> = Mutex::const_new(());

/// Ports are used again at once. Different names let the logs tell the clusters apart.
static CLUSTERS: AtomicU64 = AtomicU64::new(0);

pub struct Cluster {
    name: u64,
    /// Value of `--initial-cluster`.
    peers: String,
    pub folders: Vec<tempfile::TempDir>,
    pub servers: Vec<Option<Server>>,
    /// Dropped last, when the servers are gone.
    _alone: MutexGuard<'static, ()>,
}

impl Cluster {
    pub async fn of(count: usize) -> Self {
        let mut cluster = Self::new(count).await;
        for index in 0..count {
            let server = cluster.start(index).await;
            cluster.servers.push(Some(server));
        }
        cluster.whole().await;
        cluster
    }

    /// Starts no replica yet.
    pub async fn new(count: usize) -> Self {
        let alone = ONE_CLUSTER.lock().await;
        let name = CLUSTERS.fetch_add(1, Ordering::Relaxed);
        let folders = (0..count).map(|_| tempfile::tempdir().expect("a folder")).collect();
        Self { name, peers: peers(name, count), folders, servers: Vec::new(), _alone: alone }
    }

    /// Waits until every replica is a voter that the leader reaches. Before that, the cluster may not survive the loss
    /// of another replica.
    pub async fn whole(&self) {
        let leader = self.leader().await;
        wait_until("all replicas are voters that the leader reaches", JOIN_DEADLINE, || async {
            let all = self.servers.iter().flatten().map(|server| server.placement.replica.node().status());
            let joined = all.into_iter().all(|status| status.voters == self.servers.len() && status.leader.is_some());
            (joined && self.server(leader).placement.replica.node().status().lag == 0).then_some(())
        })
        .await;
    }

    pub async fn start(&self, index: usize) -> Server {
        self.start_among(index, self.folders.len()).await
    }

    /// `members`: how many replicas its `--initial-cluster` names.
    pub async fn start_among(&self, index: usize, members: usize) -> Server {
        let peers: Vec<_> = self.peers.split(',').take(members).collect();
        let path = format!("--raft-logstore-path={}", self.folders[index].path().display());
        let (id, peers) = (format!("--id={}", self.id(index)), format!("--initial-cluster={}", peers.join(",")));
        Server::start(&[&id, &peers, &path, "--disseminate-hold=1s"]).await
    }

    /// Waits until every running replica reports this number of voters and follows a leader.
    pub async fn voters(&self, count: usize) {
        self.voters_within(count, JOIN_DEADLINE).await;
    }

    pub async fn voters_within(&self, count: usize, limit: Duration) {
        wait_until(&format!("{count} voters"), limit, || async {
            let mut all = self.servers.iter().flatten().map(|server| server.placement.replica.node().status());
            all.all(|status| status.voters == count && status.leader.is_some()).then_some(())
        })
        .await;
    }

    /// The replicas listen on other ports from their next start on.
    pub fn change_ports(&mut self) {
        self.peers = peers(self.name, self.folders.len());
    }

    pub fn id(&self, index: usize) -> String {
        format!("c{}p{index}", self.name)
    }

    pub async fn leader(&self) -> usize {
        wait_until("one leader", Duration::from_secs(20), || async {
            let leads = |s: &Option<Server>| s.as_ref().is_some_and(Server::leads);
            let leaders: Vec<_> = (0..self.servers.len()).filter(|i| leads(&self.servers[*i])).collect();
            (leaders.len() == 1).then(|| leaders[0])
        })
        .await
    }

    pub fn server(&self, index: usize) -> &Server {
        self.servers[index].as_ref().expect("it runs")
    }

    /// Waits until every replica knows that all hosts installed the table of this version.
    pub async fn settled(&self, version: u64) {
        for server in self.servers.iter().flatten() {
            wait_until("the replicated state on every replica", DEADLINE, || async {
                let ledger = server.placement.replica.consensus().ledgers().get("default").cloned()?;
                (ledger.version == version && ledger.settled == actor_placement::core::Settled::Yes).then_some(())
            })
            .await;
        }
    }

    /// Opens a stream as soon as the replica has a fresh lease.
    ///
    /// The lease from a lost leader ends at about the time when the next one is elected. A replica that has answered
    /// the request then still refuses the first message, and a sidecar would connect again.
    pub async fn connect(&self, index: usize, first: Host) -> Stream {
        let placement = &self.server(index).placement;
        let open = || async {
            (placement.metrics.lease_age.get() < FRESH_LEASE.as_secs_f64()).then_some(())?;
            Stream::open(placement.address.port(), first.clone()).await.ok()
        };
        wait_until("the replica takes streams", DEADLINE, open).await
    }

    /// Sends bytes to the Raft port of a replica, and waits until it closes the connection.
    pub async fn tell_raft(&self, index: usize, bytes: &[u8]) {
        let address = self.peers.split(',').nth(index).and_then(|peer| peer.split_once('=')).expect("an address").1;
        let mut socket = TcpStream::connect(address).await.expect("it listens");
        socket.write_all(bytes).await.expect("it reads");
        socket.shutdown().await.expect("half-closed");
        let mut answer = Vec::new();
        let read = tokio::time::timeout(DEADLINE, socket.read_to_end(&mut answer)).await;
        drop(read.expect("the connection ends"));
    }

    pub async fn kill(&mut self, index: usize) {
        self.servers[index].take().expect("it runs").kill().await;
    }
}

fn peers(cluster: u64, count: usize) -> String {
    let peers: Vec<_> = (0..count).map(|index| format!("c{cluster}p{index}=127.0.0.1:{}", free_port())).collect();
    peers.join(",")
}
