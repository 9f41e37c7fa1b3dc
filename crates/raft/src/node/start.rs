//! Starts a member: opens its log, and connects openraft with storage and transport.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::errors::RaftError;
use openraft::{Config, ConfigError, SnapshotPolicy};

use crate::core::LogLimits;
use crate::election::leadership::LeadershipTask;
use crate::election::liveness::Liveness;
use crate::election::write_gate::WriteGate;
use crate::log::store::{Identity, OpenError, Store};
use crate::membership::force_new_cluster;
use crate::membership::local_node::LocalNode;
use crate::node::Node;
use crate::node::options::Options;
use crate::node::start_error::StartError;
use crate::node::tasks::Tasks;
use crate::snapshot::compaction::Compaction;
use crate::state_machine::durable::Durable;
use crate::state_machine::{Application, Checkpoints, Machine, OnDisk, Raft, StateMachine};
use crate::transport::Transport;
use crate::transport::network::Peers;
use crate::transport::service::PeerService;
use crate::types::{NodeId, Types};
use crate::{HEARTBEAT, MIN_ELECTION_TIMEOUT, VOTER_LEASE};

/// Default number of log entries between two snapshots.
const SNAPSHOT_AFTER: u64 = 2000;
/// Maximum number of entries that stay in the log although a snapshot covers them, so that a follower that lags
/// slightly can catch up without the snapshot. It applies only to in-memory states.
const KEEP_LOGS: u64 = 500;

impl Node {
    /// Starts the node on an open store. It takes part in Raft once its tasks run.
    pub async fn start<A: Application>(
        options: Options,
        store: Store,
        transport: Arc<dyn Transport>,
    ) -> Result<(Self, Machine<A>, Tasks), StartError> {
        let identity = examine(&store, 1)?;
        let machine = Machine::<A>::open(store.clone())?;
        let start = Start { options, store, transport, machine: machine.for_raft(), newest_format: 1, durable: None };
        let (node, tasks) = start.run(identity).await?;
        Ok((node, machine, tasks))
    }

    /// Like [`Node::start`], for a state machine that persists itself on `volume`. `limits` bounds the size of the log.
    pub async fn start_durable<D: Durable>(
        options: Options,
        store: Store,
        volume: D::Volume,
        limits: LogLimits,
        transport: Arc<dyn Transport>,
    ) -> Result<(Self, Machine<D>, Tasks), StartError> {
        store.flush().await?;
        let opening = store.clone();
        let open = move || -> Result<_, StartError> {
            let identity = examine(&opening, D::FORMAT)?;
            opening.doubt_last_commit()?;
            Ok((identity, OnDisk::<D>::open(opening, volume, identity.node)?))
        };
        let (identity, state) = store.compute(open).await.map_err(|e| StartError::State(e.into()))??;
        let (machine, durable) = (StateMachine::new(state.clone()), Arc::new(state.clone()));
        let newest_format = D::FORMAT;
        let start = Start { options, store, transport, machine, newest_format, durable: Some((durable, limits)) };
        let (node, tasks) = start.run(identity).await?;
        Ok((node, state.machine, tasks))
    }
}

/// Checks that the store has a supported format, consistent files, and no fault that bars it from Raft. Returns its
/// node id and cluster id.
fn examine(store: &Store, newest_format: u32) -> Result<Identity, StartError> {
    store.admit(newest_format)?;
    store.compare_files()?;
    store.check_verdict().map_err(OpenError::from)?;
    let identity = store.identify()?;
    store.load_history()?;
    Ok(identity)
}

/// The inputs of the startup steps that in-memory and durable state machines share, once the state is loaded.
struct Start {
    options: Options,
    store: Store,
    transport: Arc<dyn Transport>,
    machine: StateMachine,
    newest_format: u32,
    durable: Option<(Arc<dyn Checkpoints>, LogLimits)>,
}

impl Start {
    async fn run(self, mut identity: Identity) -> Result<(Node, Tasks), StartError> {
        if self.options.force_new_cluster && identity.cluster.is_some() {
            identity = self.force_new_cluster(identity).await?;
        }
        self.store.set_forced(self.options.force_new_cluster)?;
        let peers = self.peers(identity);
        let Self { options, store, machine, durable, .. } = self;
        let mut config = config(options.snapshot_after.unwrap_or(SNAPSHOT_AFTER))?;
        if let Some((_, limits)) = durable {
            store.track(limits)?;
            // Turn off openraft's own purging, because `Compaction` decides what to purge.
            config.max_in_snapshot_log_to_keep = u64::MAX;
        }
        let raft = start_raft(identity.node, Arc::new(config), peers.clone(), store.clone(), machine).await?;
        let (leadership_task, leadership) = LeadershipTask::new(raft.clone(), peers.clone());
        let checkpoints = durable.as_ref().map(|(state, _)| state.clone());
        let service = PeerService::new(raft, &peers, Arc::new(WriteGate::default()), checkpoints.clone());
        let node = Node::new(options, peers, service.clone(), leadership, checkpoints);
        let compaction = durable.map(|(state, limits)| Compaction { node: node.clone(), service, state, limits });
        let tasks = Tasks::new(node.clone(), leadership_task.with(compaction));
        Ok((node, tasks))
    }

    fn peers(&self, identity: Identity) -> Peers {
        let local = Arc::new(LocalNode::new(identity, &self.options, self.newest_format));
        Peers::new(local, Liveness::start(), self.transport.clone(), self.store.clone())
    }

    /// Handles `--force-new-cluster`: turns the log into that of a new single-member cluster, unless the old cluster is
    /// alive or the previous start had the flag too. Returns the resulting node id and cluster id.
    async fn force_new_cluster(&self, identity: Identity) -> Result<Identity, StartError> {
        let peers = self.peers(identity);
        if self.store.was_forced()? {
            tracing::warn!("--force-new-cluster has no effect, because the last start had it too: remove it");
            return Ok(identity);
        }
        tracing::info!("asking the other members before a new cluster is started");
        self.transport.ready().await?;
        if !force_new_cluster::is_lost(&peers, &self.machine.last_members(&self.store)?).await {
            tracing::warn!("--force-new-cluster has no effect, because the cluster has a majority: remove it");
            return Ok(identity);
        }
        self.store.check_verdict().map_err(OpenError::from)?;
        self.store.replaces(identity.cluster.as_slice())?;
        let cluster = self.machine.replace_cluster(identity.node, &self.options.me)?;
        let replaced = identity.cluster.map(tracing::field::display);
        tracing::warn!(%cluster, replaced, "started a new cluster from this member's log");
        Ok(self.store.identify()?)
    }
}

/// Starts openraft. The future is boxed so that openraft's generic code is compiled once, in this crate.
fn start_raft(
    node: NodeId,
    config: Arc<Config>,
    peers: Peers,
    store: Store,
    machine: StateMachine,
) -> BoxFuture<'static, Result<Raft, RaftError<Types, ConfigError>>> {
    Box::pin(Raft::new(node, config, peers, store, machine))
}

/// openraft's settings. They do not depend on the size of the cluster, which may grow while it runs. A single voter
/// elects itself at once anyway.
fn config(snapshot_after: u64) -> Result<Config, ConfigError> {
    let millis = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
    Config {
        heartbeat_interval: millis(HEARTBEAT),
        election_timeout_min: millis(MIN_ELECTION_TIMEOUT),
        election_timeout_max: millis(VOTER_LEASE),
        // An append is limited by the bytes that the store reads at once. A follower syncs once for each append, so a
        // limit on entries would let a slow disk fall behind.
        max_payload_entries: u32::MAX.into(),
        // The Pre-Vote task turns elections on.
        enable_elect: false,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_after),
        max_in_snapshot_log_to_keep: KEEP_LOGS.min(snapshot_after / 4),
        // A restarted leader may have lost entries that it had already sent. If it resumed the same term, it would
        // write different entries under the same log ids.
        enable_leader_restore: Some(false),
        broadcast_submitted_on_append: Some(true),
        ..Config::default()
    }
    .validate()
}
