//! Placement's member of its Raft cluster. The crate `raft` implements the log itself. *Upstream's placement* is Dapr's
//! Go implementation, whose replicas run beside this one during an upgrade or a rollback.
//!
//! | part | does |
//! |---|---|
//! | [`Replica`] | starts a member, serves its port, and transfers leadership |
//! | [`LeadershipTask`] | tells actor placement whether this replica leads |
//! | `upstream` | detects that upstream's placement is taking over |

mod upstream;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use actor_placement::consensus::{Consensus, Leadership};
use actor_placement::core::Ledger;
use actor_placement::ledgers::{NamespaceRecord, ReplicatedState};
use futures::StreamExt as _;
use futures::future::join_all;
use identity::server::Incoming;
use identity::{Security, SpiffeId};
use raft::{
    Channels, Discovery, Faults, Members, Node, OpenError, Options, Shrinking, StartError, Store, Tasks, Transport,
    Work,
};
use runtime::{BoxError, CancellationToken};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::service::Routes;

use self::upstream::Upstream;

/// Name of the log file in the folder `--raft-logstore-path`.
const FILE: &str = "raft.redb";
/// How long a member without a log waits for an existing leader to contact it before it may bootstrap a cluster.
/// Leaders contact each member several times a second.
const BOOTSTRAP_DELAY: Duration = Duration::from_secs(1);
/// Timeout for removing all hosts from the replicated tables before upstream's placement takes over. Sidecars get no
/// new tables meanwhile.
const CLEAR_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub struct ReplicaOptions {
    /// Value of `--id`.
    pub id: String,
    /// Value of `--initial-cluster`.
    pub members: Members,
    /// Values of `--peer-ip` and `--peer-service`.
    pub discovery: Discovery,
    /// Value of `--raft-logstore-path`; `None` keeps the log in memory.
    pub log_path: Option<PathBuf>,
    /// Whether `--force-new-cluster` names this replica.
    pub force_new_cluster: bool,
    /// Number of log entries after which a snapshot is made; `None` means the default of the crate `raft`.
    pub snapshot_after: Option<u64>,
    /// SPIFFE ID that all members must have.
    pub identity: SpiffeId,
}

impl ReplicaOptions {
    /// The file that stores the log, the vote and the snapshot; `None` if they are kept in memory.
    pub fn log_file(&self) -> Option<PathBuf> {
        self.log_path.as_deref().map(|folder| folder.join(FILE))
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    #[error("address for node {id} not found in raft peers {members}")]
    NotAMember { id: String, members: String },
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Start(#[from] StartError),
}

#[derive(Clone)]
pub struct Replica {
    node: Node,
    consensus: Consensus,
    upstream: Upstream,
}

impl Replica {
    /// Opens the log and creates the member, which takes part in Raft once its tasks run. A corrupt log is renamed and
    /// replaced by an empty one, except with `--force-new-cluster`. `done` is called with the duration of each append
    /// and each snapshot.
    pub async fn start(
        options: ReplicaOptions,
        security: Security,
        done: impl Fn(Work, Duration) + Send + Sync + 'static,
    ) -> Result<(Self, Tasks, LeadershipTask), ReplicaError> {
        let file = options.log_file();
        if let Some(file) = &file {
            // If the disk hangs, this is the last line in the log.
            tracing::info!(file = %file.display(), "opening the Raft log");
        }
        let (transport, done) = (Arc::new(Channels::new(security, options.identity.clone())), Arc::new(done));
        let open = || -> Result<_, OpenError> {
            let done = done.clone();
            file.as_deref().map(Store::verify_file).transpose()?;
            Ok(Store::open(file.as_deref())?.when_done(move |work, took| done(work, took)))
        };
        let faults = Faults::default();
        let first =
            async { Self::start_on(options.clone(), open()?.watched_by(faults.clone()), transport.clone()).await };
        let error = match Box::pin(first).await {
            Ok(started) => return Ok(started),
            Err(error) => error,
        };
        match &error {
            ReplicaError::Open(error) => error.note_in(&faults),
            ReplicaError::Start(error) => error.note_in(&faults),
            ReplicaError::NotAMember { .. } => {}
        }
        if options.force_new_cluster {
            // Keep the corrupt log: without it, the new cluster would not know which cluster it replaces.
            return Err(error);
        }
        // Starting without the corrupt log is safe: to the other members it looks like a lost volume, and sidecars
        // report again whatever only this log contained.
        let is_set_aside = |file: &Path| std::fs::rename(file, file.with_added_extension("damaged")).is_ok();
        let Some(damage) = faults.damage().filter(|_| file.as_deref().is_some_and(is_set_aside)) else {
            return Err(error);
        };
        tracing::warn!(damage, "the Raft log cannot be used and is set aside: this replica starts without one");
        Box::pin(Self::start_on(options, open()?, transport)).await
    }

    pub async fn start_on(
        options: ReplicaOptions,
        store: Store,
        transport: Arc<dyn Transport>,
    ) -> Result<(Self, Tasks, LeadershipTask), ReplicaError> {
        let Some(address) = options.members.get(&options.id).cloned() else {
            let members: Vec<_> = options.members.iter().map(|(id, address)| format!("{id}={address}")).collect();
            return Err(ReplicaError::NotAMember { id: options.id, members: members.join(",") });
        };
        // No other replica can reach a loopback address, so there is no leader to wait for.
        let bootstrap_delay = if is_loopback(&address) { Duration::ZERO } else { BOOTSTRAP_DELAY };
        let options = Options {
            me: raft::Member { name: options.id, address },
            members: options.members,
            discovery: options.discovery,
            shrinking: Shrinking::WhenMembersStop,
            bootstrap_delay,
            force_new_cluster: options.force_new_cluster,
            snapshot_after: options.snapshot_after,
        };
        let (node, machine, tasks) = Node::start::<ReplicatedState>(options, store, transport).await?;
        let (consensus, changes) = Consensus::new(node.clone(), machine);
        let replica = Self { node, consensus, upstream: Upstream::default() };
        Ok((replica.clone(), tasks, LeadershipTask { replica, changes }))
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    pub fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    /// Serves the Raft port, and watches its connections for the messages that upstream's placement sends there too.
    pub async fn serve(&self, routes: Routes, incoming: Incoming, stop: CancellationToken) -> Result<(), BoxError> {
        let incoming = incoming.map(|accepted| accepted.map(|connection| self.upstream.watch(connection)));
        raft::serve(routes, incoming, stop).await
    }

    /// Prepares the shutdown. If this replica leads, transfers leadership to the most up-to-date voter, and returns
    /// when another member leads or after a timeout. If this is the last voter and upstream's placement is running, it
    /// first clears the tables.
    pub async fn transfer_leadership(&self) {
        if self.node.status().voters == 1 && self.upstream.is_running() {
            self.clear_tables().await;
        }
        self.node.transfer_leadership().await;
    }

    /// Removes all hosts from the replicated tables, which become outdated once upstream's placement takes over.
    /// Otherwise the next start of this service would keep the old hosts until they expire, and new hosts would get no
    /// actors until then.
    async fn clear_tables(&self) {
        let clear = |(namespace, ledger): (_, Ledger)| {
            self.consensus.propose(NamespaceRecord { namespace, record: ledger.clearing() })
        };
        let cleared = join_all(self.consensus.ledgers().into_iter().map(clear));
        match tokio::time::timeout(CLEAR_TIMEOUT, cleared).await {
            Ok(all) if all.iter().all(Result::is_ok) => tracing::info!("upstream's placement takes over"),
            _ => tracing::warn!(
                "upstream's placement takes over, but the tables here could not be cleared: if you switch back, new \
                 actor hosts wait until the old entries expire"
            ),
        }
    }
}

/// Publishes the current [`Leadership`], from Raft's state and from whether upstream's placement leads. Nothing else
/// writes that value.
pub struct LeadershipTask {
    replica: Replica,
    changes: watch::Sender<Leadership>,
}

impl LeadershipTask {
    /// Runs until stopped.
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let (mut leadership, mut upstream) = (self.replica.node.leadership(), self.replica.upstream.last_messages());
        loop {
            let now = *leadership.borrow_and_update();
            let upstream_until = upstream.borrow_and_update().leads_until();
            let now =
                if upstream_until.is_some() { Leadership::Upstream } else { self.replica.consensus.describe(now) };
            let has_changed = self.changes.send_if_modified(|known| {
                let is_new = *known != now;
                *known = now;
                is_new
            });
            if has_changed && upstream_until.is_some() {
                tracing::info!("upstream's placement leads: this replica ends its streams and takes no new ones");
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                // If Raft fails, its own task ends the process and names the reason.
                Ok(()) = leadership.changed() => {}
                changed = upstream.changed() => changed?,
                () = tokio::time::sleep_until(upstream_until.unwrap_or_else(Instant::now)),
                    if upstream_until.is_some() => {}
            }
        }
    }
}

fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_are_unreachable_for_others() {
        for address in ["127.0.0.1:8201", "localhost:1", "[::1]:8201"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in ["10.0.0.1:8201", "p0.dapr-placement-server.ns.svc:8201", "[fd00::1]:8201"] {
            assert!(!is_loopback(address), "{address}");
        }
    }
}
