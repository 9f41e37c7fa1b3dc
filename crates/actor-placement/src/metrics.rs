//! Prometheus metrics of actor placement. Their names are a public API, and the first four fields of [`Metrics`] also
//! exist in upstream's placement. The help texts in the `register_*` functions say what each one measures.
//!
//! The series of a namespace exist only on the leader, until it removes the empty namespace or stops leading.

mod in_scheduler;
mod long_drains;
mod values;

use std::sync::atomic::AtomicU64;

use grpc_server::UnknownMessages;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::core::RoundSummary;
pub use in_scheduler::InScheduler;
pub use long_drains::{LongDrains, NamespaceDrains};
pub use values::{escape, gauge};

/// A phase of sending a new table (LOCK, commit, UPDATE or UNLOCK) counts as a stall if it takes longer than this.
const STALL_SECONDS: f64 = 0.1;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct HostNamespace {
    pub host_namespace: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct OfPhase {
    pub phase: PhaseLabel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
#[allow(non_camel_case_types, reason = "label values are lower case")]
pub enum PhaseLabel {
    lock,
    commit,
    update,
    unlock,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct OfReason {
    pub reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct OfSidecarVersion {
    pub sidecar_version: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct OfReplica {
    /// Value of `--id`.
    pub replica: String,
}

pub type Refused = Family<OfReason, Counter>;

/// The series of one namespace.
#[derive(Clone, Debug)]
pub struct NamespaceGauges {
    pub runtimes: Gauge,
    pub actor_runtimes: Gauge,
    pub table_bytes: Gauge,
}

pub fn durations() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 14))
}

/// All metrics of placement. Clones share them.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// Sidecars that have been admitted to get tables, with or without actor types.
    pub runtimes: Family<HostNamespace, Gauge>,
    /// The admitted sidecars that host at least one actor type.
    pub actor_runtimes: Family<HostNamespace, Gauge>,
    pub leader: Gauge,
    /// Always equal to `leader`, because upstream exports that value under two names.
    pub raft_leader: Gauge,
    pub streams: Gauge,
    /// Streams that wait for their first table.
    pub queued: Gauge,
    /// Hosts that stay in the table although their stream was lost.
    pub held: Gauge,
    pub long_drains: LongDrains,
    pub rounds: Counter,
    pub phases: Family<OfPhase, Histogram>,
    /// Phases of sending a table that took longer than `STALL_SECONDS`.
    pub stalls: Family<OfPhase, Counter>,
    pub ended: Family<OfReason, Counter>,
    pub timeouts: Family<OfSidecarVersion, Counter>,
    pub refused: Refused,
    /// Messages of sidecars that were ignored, because this release does not know their operation.
    pub unknown: UnknownMessages,
    pub table_bytes: Family<HostNamespace, Gauge>,
    /// Namespaces in which a host cannot gain an actor type, because a host of that type has lost its stream.
    pub waiting_namespaces: Gauge,
    pub commit_seconds: Gauge<f64, AtomicU64>,
    /// Followers that are connected to this leader. `link_age` is the age of each connection, in seconds.
    pub linked_replicas: Gauge,
    pub link_age: Family<OfReplica, Gauge<f64, AtomicU64>>,
    /// Age of this replica's lease from the leader, in seconds.
    pub lease_age: Gauge<f64, AtomicU64>,
    /// Sidecars whose lease this replica renews.
    pub leased: Gauge,
    /// Streams that got no lease, because their host's leases kept expiring. The next gauge counts the open ones.
    pub withdrawn_leases: Counter,
    pub with_withdrawn_lease: Gauge,
    /// Times that this process was suspended for over a second.
    pub pauses: Counter,
    /// Times that this replica gained or lost leadership. A change between two other replicas does not count.
    pub leader_changes: Counter,
    pub replication_lag: Gauge<u64, AtomicU64>,
    pub lag_seconds: Gauge<u64, AtomicU64>,
    pub log_entries: Gauge<u64, AtomicU64>,
    pub quorum: Gauge,
    pub voters: Gauge,
    pub missing_voters: Gauge,
    /// 1 if this replica is a Raft voter.
    pub votes: Gauge,
    /// Times that a panic in a state machine ended all streams of a namespace.
    pub failed_namespaces: Counter,
    pub in_scheduler: InScheduler,
}

impl Metrics {
    /// Registers the metrics of the placement service, including those of its Raft member.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::unregistered();
        let own = registry.sub_registry_with_prefix("dapr_placement");
        metrics.register_upstream(own);
        metrics.register_own(own);
        metrics.register_raft(own);
        metrics
    }

    /// Registers the metrics of a scheduler that places actors. The Raft metrics other than `raft_leader_status` are
    /// left out, because the scheduler has its own.
    pub fn register_in_scheduler(registry: &mut Registry) -> Self {
        let in_scheduler = InScheduler::register(registry.sub_registry_with_prefix("dapr_scheduler_placement"));
        let metrics = Self { in_scheduler, ..Self::unregistered() };
        let own = registry.sub_registry_with_prefix("dapr_placement");
        metrics.register_upstream(own);
        metrics.register_own(own);
        metrics
    }

    pub fn unregistered() -> Self {
        Self {
            runtimes: Family::default(),
            actor_runtimes: Family::default(),
            leader: Gauge::default(),
            raft_leader: Gauge::default(),
            streams: Gauge::default(),
            queued: Gauge::default(),
            held: Gauge::default(),
            long_drains: LongDrains::default(),
            rounds: Counter::default(),
            phases: Family::new_with_constructor(durations),
            stalls: Family::default(),
            ended: Family::default(),
            timeouts: Family::default(),
            refused: Family::default(),
            unknown: UnknownMessages::default(),
            table_bytes: Family::default(),
            waiting_namespaces: Gauge::default(),
            commit_seconds: Gauge::default(),
            linked_replicas: Gauge::default(),
            link_age: Family::default(),
            lease_age: Gauge::default(),
            leased: Gauge::default(),
            withdrawn_leases: Counter::default(),
            with_withdrawn_lease: Gauge::default(),
            pauses: Counter::default(),
            leader_changes: Counter::default(),
            replication_lag: Gauge::default(),
            lag_seconds: Gauge::default(),
            log_entries: Gauge::default(),
            quorum: Gauge::default(),
            voters: Gauge::default(),
            missing_voters: Gauge::default(),
            votes: Gauge::default(),
            failed_namespaces: Counter::default(),
            in_scheduler: InScheduler::default(),
        }
    }

    fn register_upstream(&self, r: &mut Registry) {
        r.register("runtimes_total", "Number of sidecars connected", self.runtimes.clone());
        r.register("actor_runtimes_total", "Number of sidecars that host actors", self.actor_runtimes.clone());
        r.register("leader_status", "1 if this replica leads", self.leader.clone());
        r.register("raft_leader_status", "1 if this replica leads", self.raft_leader.clone());
    }

    fn register_own(&self, r: &mut Registry) {
        r.register("streams", "Open streams", self.streams.clone());
        r.register("queued_streams", "Streams that wait for their first table", self.queued.clone());
        r.register("held_hosts", "Hosts that stay in the table although their stream was lost", self.held.clone());
        self.long_drains.register(r);
        r.register("rounds", "Finished rounds", self.rounds.clone());
        r.register("round_phase_seconds", "Duration of a phase", self.phases.clone());
        r.register("stalls", "Phases that took over 100 ms", self.stalls.clone());
        r.register("ended_streams", "Streams ended by placement", self.ended.clone());
        let timeouts = "Streams ended because they did not acknowledge an order in time";
        r.register("timeouts", timeouts, self.timeouts.clone());
        r.register("refused_streams", "Streams refused because of their first message", self.refused.clone());
        self.unknown.register(r);
        r.register("table_bytes", "Size of the last table", self.table_bytes.clone());
        let waiting = "Namespaces in which new hosts wait for hosts whose stream was lost";
        r.register("waiting_namespaces", waiting, self.waiting_namespaces.clone());
        let commit = "Time since the oldest proposed table that Raft has not committed yet";
        r.register("commit_wait_seconds", commit, self.commit_seconds.clone());
        let linked = "Followers connected to this leader";
        r.register("linked_replicas", linked, self.linked_replicas.clone());
        r.register("link_age_seconds", "Time since a follower connected", self.link_age.clone());
        let lease = "Age of the lease that lets this replica keep streams";
        r.register("lease_age_seconds", lease, self.lease_age.clone());
        r.register("leased_sidecars", "Sidecars whose lease this replica renews", self.leased.clone());
        let withdrawn = "Streams without a lease, because the sidecar's last one expired while it was renewed";
        r.register("withdrawn_leases", withdrawn, self.withdrawn_leases.clone());
        let without = "Connected sidecars without a lease, because their last one expired while it was renewed";
        r.register("sidecars_with_withdrawn_lease", without, self.with_withdrawn_lease.clone());
        r.register("pauses", "Times this process was suspended for over a second", self.pauses.clone());
        r.register("leader_changes", "Changes of leadership seen by this replica", self.leader_changes.clone());
        let failed = "Times that a panic in placement ended all streams of a namespace";
        r.register("failed_namespaces", failed, self.failed_namespaces.clone());
    }

    fn register_raft(&self, r: &mut Registry) {
        r.register("raft_replication_lag", "Log entries that the slowest member lacks", self.replication_lag.clone());
        let lag = "On the leader, the age of the first committed entry that an answering replica lacks";
        r.register("raft_replication_lag_seconds", lag, self.lag_seconds.clone());
        r.register("raft_log_entries", "Entries in the log of this replica", self.log_entries.clone());
        r.register("raft_quorum", "1 if a majority is reachable", self.quorum.clone());
        r.register("raft_voters", "Raft members with a vote", self.voters.clone());
        let missing = "On the leader, listed replicas that have no vote or do not answer";
        r.register("raft_missing_voters", missing, self.missing_voters.clone());
        r.register("raft_votes", "1 if this replica has a vote", self.votes.clone());
    }

    /// Creates the series of a namespace.
    pub fn of_namespace(&self, namespace: &str) -> NamespaceGauges {
        let label = HostNamespace { host_namespace: escape(namespace) };
        let of = |family: &Family<HostNamespace, Gauge>| family.get_or_create(&label).clone();
        NamespaceGauges {
            runtimes: of(&self.runtimes),
            actor_runtimes: of(&self.actor_runtimes),
            table_bytes: of(&self.table_bytes),
        }
    }

    pub fn forget(&self, namespace: &str) {
        let label = HostNamespace { host_namespace: escape(namespace) };
        for family in [&self.runtimes, &self.actor_runtimes, &self.table_bytes] {
            family.remove(&label);
        }
        self.in_scheduler.forget(namespace);
    }

    pub fn set_leader(&self, leads: bool) {
        let changed = self.leader.set(i64::from(leads)) != i64::from(leads);
        self.raft_leader.set(i64::from(leads));
        if changed {
            self.leader_changes.inc();
        }
    }

    pub fn finished(&self, round: &RoundSummary) {
        self.rounds.inc();
        let phases = [
            (PhaseLabel::lock, round.lock),
            (PhaseLabel::commit, round.commit),
            (PhaseLabel::update, round.update),
            (PhaseLabel::unlock, round.unlock),
        ];
        for (phase, took) in phases {
            let label = OfPhase { phase };
            self.phases.get_or_create(&label).observe(took.as_secs_f64());
            if took.as_secs_f64() > STALL_SECONDS {
                self.stalls.get_or_create(&label).inc();
            }
        }
    }
}
