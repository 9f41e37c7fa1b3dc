//! Decides from openraft's state whether this node may act as the leader. It must hold a valid lease, and have applied
//! all entries that may have been committed before.
//!
//! The same task stops the node if openraft's *core*, its main loop, stalls, if the store must no longer be used, or if
//! the node has bootstrapped a cluster of its own although it belongs to another.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use runtime::{BoxError, CancellationToken};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::core::StoreHealth;
use crate::election::liveness::Liveness;
use crate::log::store::Store;
use crate::membership::local_node::LocalNode;
use crate::node::status::{Leadership, STATE_EXPIRES};
use crate::snapshot::compaction::Compaction;
use crate::state_machine::Raft;
use crate::transport::network::Peers;
use crate::types::{ClusterId, Metrics};
use crate::{HEARTBEAT, LEADER_LEASE};

/// Interval of checks whether the leader lease has expired.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum interval between two reads of openraft's metrics, if the service's state is on disk. It does not apply when
/// the vote changes, or while no leader is known. Without it the task would wake for each log entry.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
/// Once openraft's core has been inactive for `STATE_EXPIRES` and then this long, the node assumes that its disk hangs,
/// and fails.
const MAX_SILENCE: Duration = Duration::from_secs(30);
/// At most this much of the time between two checks counts toward `MAX_SILENCE`, so that a process that was suspended
/// does not fail when it resumes.
const MAX_COUNTED: Duration = Duration::from_millis(200);
/// A node that is the only voter of its cluster fails once another cluster's leader has been sending it appends for
/// this long. That shows that the node bootstrapped its own cluster by mistake, which is a split brain.
const CLAIM_LIMIT: Duration = Duration::from_secs(3);

/// Why a node stops itself.
#[derive(Debug, thiserror::Error)]
pub enum Unhealthy {
    #[error("raft's core has been silent for {for_secs} s: its log store hangs")]
    Silent { for_secs: u64 },
    #[error(
        "this replica is a member of cluster {other}, but founded cluster {own} alone: its initial cluster must list \
         all replicas"
    )]
    Claimed {
        /// The cluster that this node bootstrapped.
        own: String,
        /// The cluster that has this node as a member.
        other: ClusterId,
    },
}

/// Derives [`Leadership`] from Raft's state. Nothing else writes it. If the service's state is on disk, the task also
/// begins its snapshots (*checkpoints*) and purges the log.
pub struct LeadershipTask {
    raft: Raft,
    liveness: Liveness,
    local: Arc<LocalNode>,
    store: Store,
    leadership: watch::Sender<Leadership>,
    compaction: Option<Compaction>,
}

impl LeadershipTask {
    pub(crate) fn new(raft: Raft, Peers { liveness, local, store, .. }: Peers) -> (Self, watch::Receiver<Leadership>) {
        let (leadership, rx) = watch::channel(Leadership::default());
        (Self { raft, liveness, local, store, leadership, compaction: None }, rx)
    }

    pub(crate) fn with(self, compaction: Option<Compaction>) -> Self {
        Self { compaction, ..self }
    }

    /// Runs until stopped. Fails if Raft fails or stalls, if the store must no longer be used, or if this node turns
    /// out to belong to another cluster.
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let compaction = async {
            let Some(compaction) = &self.compaction else { return std::future::pending().await };
            compaction.run().await
        };
        tokio::select! {
            biased;
            ended = self.watch(stop) => ended,
            failed = self.ping_core() => match failed? {},
            never = compaction => match never {},
        }
    }

    /// Records that openraft's core is alive, unless a write to the log hangs.
    fn core_reported(&self) {
        if !self.store.hangs() {
            self.liveness.core_reported();
        }
    }

    /// Permanently bars the store from Raft if it is a copy of another configured member's store, because two nodes
    /// with the same id would both count as that voter. If the name in the log is no longer configured, this member was
    /// only renamed.
    async fn refuse_copied_log(&self, metrics: &Metrics) {
        if let Some(owner) = metrics.membership_config.membership().get_node(&self.local.id)
            && owner.name != self.local.member.name
            && self.local.addresses.lists(&owner.name)
        {
            self.store
                .condemn(StoreHealth::LostEntries, format!("this log was copied from member {}", owner.name))
                .await;
        }
    }

    /// Sends openraft's core a no-op request once per heartbeat interval, because an idle core publishes no metrics
    /// that would show that it is alive.
    async fn ping_core(&self) -> Result<Infallible, BoxError> {
        loop {
            self.raft.with_raft_state(|_| ()).await?;
            self.core_reported();
            // Polls, because the core's answer is the only evidence that it is not blocked on the disk.
            self.liveness.tick(HEARTBEAT).await;
        }
    }

    async fn watch(&self, stop: CancellationToken) -> Result<(), BoxError> {
        let (mut metrics, mut roles) = (self.raft.metrics(), self.raft.watch_vote_progress());
        let (mut silence, mut checked) = (Duration::ZERO, Instant::now());
        loop {
            let now = metrics.borrow_and_update().clone();
            now.running_state.clone()?;
            self.refuse_copied_log(&now).await;
            self.store.check_verdict().inspect_err(|_| self.set(Leadership::Unknown))?;
            self.check_health(&now, silence)?;
            self.liveness.set_members(now.membership_config.clone());
            self.update(&now).await;
            if self.compaction.is_some() && *self.leadership.borrow() != Leadership::Unknown {
                drop(tokio::time::timeout(PROGRESS_INTERVAL, roles.changed()).await);
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                changed = metrics.changed() => {
                    changed?;
                    self.core_reported();
                }
                // openraft's metrics do not change when the lease expires, or while a disk hangs.
                () = self.liveness.tick(CHECK_INTERVAL) => {}
            }
            let passed = std::mem::replace(&mut checked, Instant::now()).elapsed().min(MAX_COUNTED);
            silence = if self.liveness.core_silence() < STATE_EXPIRES { Duration::ZERO } else { silence + passed };
        }
    }

    fn check_health(&self, metrics: &Metrics, silence: Duration) -> Result<(), Unhealthy> {
        if silence > MAX_SILENCE {
            return Err(Unhealthy::Silent { for_secs: self.liveness.core_silence().as_secs() });
        }
        match self.liveness.claim() {
            Some((other, lasts)) if lasts > CLAIM_LIMIT && is_alone(metrics) => {
                let own = self.local.cluster().map(|id| id.to_string()).unwrap_or_default();
                Err(Unhealthy::Claimed { own, other })
            }
            _ => Ok(()),
        }
    }

    async fn update(&self, metrics: &Metrics) {
        let claimed = is_alone(metrics) && self.liveness.claim().is_some();
        if claimed || self.liveness.leads_until(metrics).is_none() {
            let other = metrics.current_leader.is_some_and(|id| id != metrics.id);
            return self.set(if other { Leadership::Following } else { Leadership::Unknown });
        }
        let leading = Leadership::Leading { term: metrics.current_term.0 };
        if *self.leadership.borrow() == leading {
            return;
        }
        self.set(Leadership::Unknown);
        let asked = Instant::now();
        match tokio::time::timeout(LEADER_LEASE, self.catch_up()).await {
            // If the process was suspended meanwhile, the answer is outdated.
            Ok(Ok(())) if asked.elapsed() < LEADER_LEASE => self.set(leading),
            Ok(Err(error)) => tracing::debug!(%error, "leadership is not confirmed yet"),
            Ok(Ok(())) | Err(_) => tracing::debug!("leadership is not confirmed yet"),
        }
    }

    /// Returns when this node has applied all entries that earlier leaders committed, and all in its own log. After a
    /// short failure it may lead again in the same term, and entries that it appended before may be committed only now.
    async fn catch_up(&self) -> Result<(), BoxError> {
        self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await?;
        let mut metrics = self.raft.metrics();
        let last = metrics.borrow_watched().last_log_index;
        metrics.wait_until(|now| now.last_applied.map(|id| id.index) >= last).await?;
        Ok(())
    }

    fn set(&self, new: Leadership) {
        let changed = self.leadership.send_if_modified(|current| std::mem::replace(current, new) != new);
        if changed {
            match new {
                Leadership::Leading { term } => tracing::info!(term, "this node is the leader"),
                Leadership::Following => tracing::info!("another node is the leader"),
                Leadership::Unknown => tracing::info!("there is no leader"),
            }
        }
    }
}

/// Whether the cluster has exactly one voter.
fn is_alone(metrics: &Metrics) -> bool {
    metrics.membership_config.membership().voter_ids().count() == 1
}
