//! Starts a member: opens its log, and connects openraft with storage and transport.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::error::Fatal;
use openraft::{Config, SnapshotPolicy};

use crate::candidacy::CandidacyTask;
use crate::departed::DepartedTask;
use crate::gate::WriteGate;
use crate::leadership::LeadershipTask;
use crate::liveness::Liveness;
use crate::local_node::LocalNode;
use crate::machine::{Application, Machine, StateMachine};
use crate::membership::MembershipTask;
use crate::network::Peers;
use crate::node::Node;
use crate::options::Options;
use crate::service::PeerService;
use crate::store::Store;
use crate::transport::Transport;
use crate::types::{NodeId, Raft, StorageError};
use crate::{HEARTBEAT, MIN_ELECTION_TIMEOUT, VOTER_LEASE, replacement};

/// Entries after which a snapshot is made.
const SNAPSHOT_AFTER: u64 = 2000;
/// Entries before a snapshot that are kept for members that are a little behind.
const KEEP_LOGS: u64 = 500;

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log is unreadable.
    #[error("cannot read raft state")]
    Storage(#[from] StorageError),
    /// The settings are invalid.
    #[error("invalid Raft settings")]
    Config(#[from] openraft::ConfigError),
    /// With `--force-new-cluster`, the node got no certificate.
    #[error("cannot ask the other members whether their cluster lives")]
    Transport(#[from] tonic::Status),
    /// Raft stopped during the start.
    #[error("raft stopped")]
    Fatal(#[from] Fatal<NodeId>),
}

/// The tasks of a node, which the caller must run.
pub struct Tasks {
    /// Determines whether this node leads.
    pub leadership: LeadershipTask,
    /// Founds or joins a cluster.
    pub membership: MembershipTask,
    /// Lets this node stand for election only while a majority has no leader.
    pub candidacy: CandidacyTask,
    /// Removes members that are permanently gone, while this node leads.
    pub departed: DepartedTask,
    /// Handles requests of other members; needs a server.
    pub service: PeerService,
}

impl Node {
    /// Starts the node on an open store. It takes part in Raft once its tasks run.
    pub async fn start<A: Application>(
        options: Options,
        store: Store,
        transport: Arc<dyn Transport>,
    ) -> Result<(Self, Machine<A>, Tasks), StartError> {
        let mut identity = store.identify()?;
        let machine = Machine::open(store.clone())?;
        if options.force_new_cluster && identity.cluster.is_some() {
            let peers = Peers::new(Arc::new(LocalNode::new(identity, &options)), Liveness::start(), transport.clone());
            if store.was_forced()? {
                tracing::warn!("--force-new-cluster has no effect, because the last start had it too: remove it");
            } else {
                tracing::info!("asking the other members before a new cluster is started");
                transport.ready().await?;
                if replacement::is_lost(&peers, &machine.last_members()?).await {
                    let cluster = machine.replace_cluster(identity.node, &options.me)?;
                    tracing::warn!(%cluster, replaced = ?identity.cluster, "started a new cluster from this member's log");
                    identity = store.identify()?;
                } else {
                    tracing::warn!("--force-new-cluster has no effect, because the cluster has a majority: remove it");
                }
            }
        }
        store.set_forced(options.force_new_cluster)?;
        let (local, liveness) = (Arc::new(LocalNode::new(identity, &options)), Liveness::start());
        let peers = Peers::new(local.clone(), liveness.clone(), transport);
        let config = Arc::new(config(options.snapshot_after.unwrap_or(SNAPSHOT_AFTER))?);
        let raft = start_raft(identity.node, config, peers.clone(), store.clone(), machine.for_raft()).await?;
        let (leadership_task, leadership) = LeadershipTask::new(raft.clone(), liveness, local);
        let service = PeerService::new(raft, &peers, Arc::new(WriteGate::default()), store.clone());
        let node = Self::new(options, store, peers, service.clone(), leadership);
        let tasks = Tasks {
            leadership: leadership_task,
            membership: MembershipTask::new(node.clone()),
            candidacy: CandidacyTask::new(node.clone()),
            departed: DepartedTask::new(node.clone()),
            service,
        };
        Ok((node, machine, tasks))
    }
}

/// Boxed, so that openraft is compiled with this crate.
fn start_raft(
    node: NodeId,
    config: Arc<Config>,
    peers: Peers,
    store: Store,
    machine: StateMachine,
) -> BoxFuture<'static, Result<Raft, Fatal<NodeId>>> {
    Box::pin(Raft::new(node, config, peers, store, machine))
}

/// openraft's settings. They do not depend on the size of the cluster, which may grow while it runs. A single voter
/// elects itself at once anyway.
fn config(snapshot_after: u64) -> Result<Config, openraft::ConfigError> {
    let millis = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
    Config {
        heartbeat_interval: millis(HEARTBEAT),
        election_timeout_min: millis(MIN_ELECTION_TIMEOUT),
        election_timeout_max: millis(VOTER_LEASE),
        max_payload_entries: 64,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_after),
        max_in_snapshot_log_to_keep: KEEP_LOGS.min(snapshot_after / 4),
        ..Config::default()
    }
    .validate()
}
