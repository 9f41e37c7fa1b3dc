//! The services of the control plane, and what their replicas report.

use jiff::Timestamp;
use serde::Deserialize;

use super::metrics::Metrics;
use super::pod::Pod;
use super::seen::Seen;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Operator,
    Sentry,
    Injector,
    Placement,
    Scheduler,
}

#[derive(Clone, Debug)]
pub struct Service {
    pub role: Role,
    /// Replicas that its workload asks for; `None` without a workload.
    pub wanted: Option<usize>,
    pub replicas: Vec<Replica>,
    /// When `kubectl dapr backup` last saved its store.
    pub backed_up: Option<Timestamp>,
}

#[derive(Clone, Debug)]
pub struct Replica {
    pub pod: Pod,
    pub metrics: Seen<Metrics>,
    /// Upstream's services have none.
    pub raft: Seen<Raft>,
}

/// The page `/readyz` of placement and the scheduler.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Raft {
    pub leader: Option<String>,
    pub quorum: bool,
    pub voters: usize,
    /// On the leader: the members that have no vote or do not answer.
    pub missing: Vec<String>,
    /// Whether the scheduler has the jobs of upstream's.
    pub complete: Option<bool>,
}

impl Role {
    pub const ALL: [Self; 5] = [Self::Operator, Self::Sentry, Self::Injector, Self::Placement, Self::Scheduler];

    pub fn name(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Sentry => "sentry",
            Self::Injector => "injector",
            Self::Placement => "placement",
            Self::Scheduler => "scheduler",
        }
    }

    /// The name of its workload, and the label `app` of its pods.
    pub fn workload(self) -> &'static str {
        match self {
            Self::Operator => "dapr-operator",
            Self::Sentry => "dapr-sentry",
            Self::Injector => "dapr-sidecar-injector",
            Self::Placement => "dapr-placement-server",
            Self::Scheduler => "dapr-scheduler-server",
        }
    }

    pub fn has_raft(self) -> bool {
        matches!(self, Self::Placement | Self::Scheduler)
    }
}

impl Service {
    pub fn is_ours(&self) -> bool {
        self.replicas.iter().any(|replica| replica.pod.is_ours)
    }

    pub fn ready(&self) -> usize {
        self.replicas.iter().filter(|replica| replica.pod.is_ready).count()
    }

    /// The metrics of the replicas that answered, each with its pod.
    pub fn metrics(&self) -> impl Iterator<Item = (&Pod, &Metrics)> {
        self.replicas.iter().filter_map(|replica| Some((&replica.pod, replica.metrics.as_ref().ok()?)))
    }

    /// Why there are no metrics.
    pub fn silence(&self) -> String {
        let reason = self.replicas.iter().find_map(|replica| replica.metrics.as_ref().err());
        reason.map_or_else(|| "no replica reports it".into(), ToString::to_string)
    }
}
