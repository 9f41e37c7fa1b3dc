//! The five services of the control plane.

/// The scheduler's flag that makes it place actors, in place of the placement service.
pub const PLACES_ACTORS: &str = "--placement-enabled";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Operator,
    Sentry,
    Injector,
    Placement,
    Scheduler,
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

    /// The name of the service's Deployment or StatefulSet, which is also the value of the label `app` on its pods.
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
