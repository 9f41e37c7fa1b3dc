//! The scheduler's Prometheus metrics. Their names, types and labels are an API, and many are upstream's.

pub(crate) mod backlog;
mod etcd;
mod health;
mod limits;
pub(crate) mod undelivered;
mod without_sidecar;

use std::time::Duration;

use grpc_server::UnknownMessages;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use crate::core::{Destination, Outcome, Recipients, Target};
pub use etcd::Etcd;
pub use health::HealthMetrics;
pub use limits::Limits;
pub use without_sidecar::WithoutSidecar;

/// The label `type` of the job metrics: `job` for the job of an app, `actor` for a reminder, and `unknown` for a
/// refused request without a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Kind {
    r#type: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfReason {
    reason: &'static str,
}

impl Kind {
    const UNKNOWN: Self = Self { r#type: "unknown" };

    pub fn of(target: &Target) -> Self {
        Self::of_destination(&target.destination)
    }

    pub fn of_destination(destination: &Destination) -> Self {
        match destination.recipients {
            Recipients::App(_) => Self { r#type: "job" },
            Recipients::ActorType(_) => Self { r#type: "actor" },
        }
    }
}

/// A histogram of delivery latencies with upstream's buckets, in milliseconds.
fn latencies() -> Histogram {
    Histogram::new([100.0, 500.0, 1000.0, 5000.0, 10000.0])
}

/// All metrics of the scheduler. Clones update the same metrics.
#[derive(Clone, Debug)]
pub struct Metrics {
    streams: Gauge,
    created: Family<Kind, Counter>,
    not_created: Family<Kind, Counter>,
    deleted: Family<Kind, Counter>,
    bulk_deleted: Counter,
    triggered: Family<Kind, Counter>,
    failed: Family<Kind, Counter>,
    /// Due jobs that had no stream, and deliveries that ended without a result.
    undelivered: Family<Kind, Counter>,
    /// Ticks whose retries are exhausted.
    given_up: Family<Kind, Counter>,
    pub without_sidecar: WithoutSidecar,
    latency: Family<Kind, Histogram>,
    errors: Family<OfReason, Counter>,
    /// Counts the messages and fields from sidecars that this release does not know.
    pub unknown: UnknownMessages,
    /// The metrics of concurrency limits, which only the leader reports.
    pub limits: Limits,
    pub etcd: Etcd,
    pub health: HealthMetrics,
    /// 1 on the leader.
    leader: Gauge,
    voters: Gauge,
    missing_voters: Gauge,
    lag_seconds: Gauge,
    /// 1 while the migration of the jobs from upstream's scheduler keeps failing.
    pub takeover_blocked: Gauge,
    /// Counts each time that the leader finds a job whose schedule cannot be parsed, and which is thus never delivered.
    pub parked: Counter,
    /// The version of the store's format.
    format: Gauge,
    /// Number of upstream's jobs that the migration skipped as unusable.
    omitted: Gauge,
    /// Number of apps and actor types that have used more than 80 % of their quota.
    almost_full: Gauge,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            streams: Gauge::default(),
            created: Family::default(),
            not_created: Family::default(),
            deleted: Family::default(),
            bulk_deleted: Counter::default(),
            triggered: Family::default(),
            failed: Family::default(),
            undelivered: Family::default(),
            given_up: Family::default(),
            without_sidecar: WithoutSidecar::default(),
            latency: Family::new_with_constructor(latencies),
            errors: Family::default(),
            unknown: UnknownMessages::default(),
            limits: Limits::default(),
            etcd: Etcd::register(registry),
            health: HealthMetrics::register(registry),
            leader: Gauge::default(),
            voters: Gauge::default(),
            missing_voters: Gauge::default(),
            lag_seconds: Gauge::default(),
            takeover_blocked: Gauge::default(),
            parked: Counter::default(),
            format: Gauge::default(),
            omitted: Gauge::default(),
            almost_full: Gauge::default(),
        };
        let r = registry.sub_registry_with_prefix("dapr_scheduler");
        r.register("sidecars_connected", "Open streams of sidecars", metrics.streams.clone());
        r.register("jobs_created", "Jobs that were scheduled", metrics.created.clone());
        r.register("jobs_created_failed", "Jobs that were refused", metrics.not_created.clone());
        r.register("jobs_deleted", "Deletions of a job", metrics.deleted.clone());
        r.register("jobs_bulk_deleted", "Deletions of many jobs", metrics.bulk_deleted.clone());
        r.register("jobs_triggered", "Deliveries that succeeded", metrics.triggered.clone());
        r.register("jobs_failed", "Deliveries that failed", metrics.failed.clone());
        let help = "Due jobs without a stream, or whose stream ended or did not read";
        r.register("jobs_undelivered", help, metrics.undelivered.clone());
        r.register("jobs_given_up", "Ticks whose last attempt failed", metrics.given_up.clone());
        r.register_collector(Box::new(metrics.without_sidecar.clone()));
        r.register("trigger_latency", "Milliseconds from a delivery to its result", metrics.latency.clone());
        r.register("sidecar_errors", "Refused identities and broken streams", metrics.errors.clone());
        metrics.unknown.register(r);
        r.register_collector(Box::new(metrics.limits.clone()));
        r.register("leader", "1 if this replica leads", metrics.leader.clone());
        r.register("raft_voters", "Raft members with a vote", metrics.voters.clone());
        let help = "On the leader, listed replicas that have no vote or do not answer";
        r.register("raft_missing_voters", help, metrics.missing_voters.clone());
        let help = "On the leader, the age of the first committed entry that an answering replica lacks";
        r.register("raft_replication_lag_seconds", help, metrics.lag_seconds.clone());
        let help = "1 if the jobs of upstream's scheduler cannot be migrated";
        r.register("takeover_blocked", help, metrics.takeover_blocked.clone());
        r.register("parked_jobs", "Suspensions of jobs whose schedule cannot be read", metrics.parked.clone());
        r.register("store_format", "Format of the store, as this replica knows it", metrics.format.clone());
        let help = "Jobs of upstream's scheduler that could not be used";
        r.register("takeover_omitted_jobs", help, metrics.omitted.clone());
        let help = "Apps and actor types that have used 80 % of their quota";
        r.register("app_quotas_almost_used", help, metrics.almost_full.clone());
        metrics.start_at_zero();
        metrics
    }

    /// Creates the series of the counters for scheduled jobs and for deliveries with the value 0. Otherwise
    /// Prometheus's `rate` would miss the jobs that were counted before a series' first sample.
    fn start_at_zero(&self) {
        let Self { created, not_created, triggered, failed, undelivered, given_up, .. } = self;
        for family in [created, not_created, triggered, failed, undelivered, given_up] {
            for r#type in ["job", "actor"] {
                family.get_or_create(&Kind { r#type }).inc_by(0);
            }
        }
    }

    /// Sets the leader gauges, and clears the metrics of concurrency limits and of jobs without a sidecar.
    pub fn set_leader(&self, leads: bool) {
        self.leader.set(leads.into());
        self.etcd.set_leader(leads);
        self.limits.set([]);
        self.without_sidecar.set(Vec::new());
    }

    pub fn count_voters(&self, status: &raft::Status) {
        self.voters.set(i64::try_from(status.voters).unwrap_or(i64::MAX));
        self.missing_voters.set(i64::try_from(status.missing.len()).unwrap_or(i64::MAX));
        self.lag_seconds.set(i64::try_from(status.lag_seconds).unwrap_or(i64::MAX));
    }

    /// Sets the gauges `format`, `omitted` and `almost_full`; see these fields.
    pub fn report_store(&self, format: u32, omitted: u64, almost_full: usize) {
        self.format.set(format.into());
        self.omitted.set(i64::try_from(omitted).unwrap_or(i64::MAX));
        self.almost_full.set(i64::try_from(almost_full).unwrap_or(i64::MAX));
    }

    pub fn count_streams(&self, open: usize) {
        self.streams.set(i64::try_from(open).unwrap_or(i64::MAX));
    }

    pub fn scheduled(&self, target: Option<&Target>, is_refused: bool) {
        let kind = target.map_or(Kind::UNKNOWN, Kind::of);
        let family = if is_refused { &self.not_created } else { &self.created };
        family.get_or_create(&kind).inc();
    }

    pub fn deleted(&self, target: &Target) {
        self.deleted.get_or_create(&Kind::of(target)).inc();
    }

    pub fn bulk_deleted(&self) {
        self.bulk_deleted.inc();
    }

    /// Counts the result of a delivery. `after` is the time from the delivery to the result.
    pub fn answered(&self, kind: Kind, outcome: Outcome, after: Duration) {
        let family = match outcome {
            Outcome::Success => &self.triggered,
            Outcome::Failed => &self.failed,
        };
        family.get_or_create(&kind).inc();
        self.latency.get_or_create(&kind).observe(after.as_secs_f64() * 1000.0);
    }

    /// Counts a delivery that ended without a result.
    pub fn undelivered(&self, kind: Kind) {
        self.undelivered_by(kind, 1);
    }

    pub fn undelivered_by(&self, kind: Kind, count: usize) {
        self.undelivered.get_or_create(&kind).inc_by(count as u64);
    }

    pub fn gave_up(&self, kind: Kind) {
        self.given_up.get_or_create(&kind).inc();
    }

    pub fn identity_refused(&self) {
        self.errors.get_or_create(&OfReason { reason: "auth_failed" }).inc();
    }

    pub fn sending_failed(&self) {
        self.errors.get_or_create(&OfReason { reason: "send_failed" }).inc();
    }

    pub fn receiving_failed(&self) {
        self.errors.get_or_create(&OfReason { reason: "recv_failed" }).inc();
    }
}
