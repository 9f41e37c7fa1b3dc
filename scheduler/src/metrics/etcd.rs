//! Metrics of the store, with the names of upstream's etcd, which dashboards and alerts use.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use raft::Status;

/// The metrics with etcd's names. Clones update the same metrics, and all counts start at zero with the process.
#[derive(Clone, Debug, Default)]
pub struct Etcd {
    has_leader: Gauge,
    is_leader: Gauge,
    leader_changes: Counter,
    /// The Raft term of the last known leader, used to detect leader changes. It is not exported.
    term: Gauge,
    committed: Gauge,
    applied: Gauge,
    pending: Gauge,
    failed: Counter,
    quota: Gauge,
    size: Gauge,
    size_in_use: Gauge,
}

fn number(value: impl TryInto<i64>) -> i64 {
    value.try_into().unwrap_or(i64::MAX)
}

impl Etcd {
    pub fn register(registry: &mut Registry) -> Self {
        let etcd = Self::default();
        let r = registry.sub_registry_with_prefix("etcd");
        r.register("server_has_leader", "1 if there is a leader with a majority", etcd.has_leader.clone());
        r.register("server_is_leader", "1 if this replica leads", etcd.is_leader.clone());
        r.register("server_leader_changes_seen", "New leaders", etcd.leader_changes.clone());
        r.register("server_proposals_committed_total", "Log entries that were committed", etcd.committed.clone());
        r.register("server_proposals_applied_total", "Log entries that were applied", etcd.applied.clone());
        r.register("server_proposals_pending", "Requests that wait for the log", etcd.pending.clone());
        r.register("server_proposals_failed", "Log entries that were not committed", etcd.failed.clone());
        r.register("server_quota_backend_bytes", "Size limit of all jobs", etcd.quota.clone());
        r.register("mvcc_db_total_size_in_bytes", "Size of all jobs", etcd.size.clone());
        r.register("mvcc_db_total_size_in_use_in_bytes", "Size of all jobs", etcd.size_in_use.clone());
        etcd
    }

    pub fn report(&self, status: &Status, size: usize, quota: usize) {
        self.has_leader.set(status.quorum.into());
        let term = number(status.term);
        if status.leader.is_some() && self.term.set(term) != term {
            self.leader_changes.inc();
        }
        self.quota.set(number(quota));
        self.size.set(number(size));
        self.size_in_use.set(number(size));
    }

    pub fn set_leader(&self, leads: bool) {
        self.is_leader.set(leads.into());
    }

    pub fn entry_applied(&self) {
        self.committed.inc();
        self.applied.inc();
    }

    pub fn entry_failed(&self) {
        self.failed.inc();
    }

    pub fn set_pending(&self, requests: usize) {
        self.pending.set(number(requests));
    }
}
