//! The services of the control plane and their reserved app ids.

use std::fmt;
use std::str::FromStr;

use crate::AppId;

/// A service of the control plane.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ControlPlaneService {
    /// Distributes resources to sidecars.
    Operator,
    /// Distributes actors among sidecars.
    Placement,
    /// Adds sidecars to pods.
    Injector,
    /// Signs the certificates of sidecars and services.
    Sentry,
    /// Triggers jobs and reminders.
    Scheduler,
}

/// The text names no service of the control plane.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown control plane service {found:?}; one of operator, placement, injector, sentry, scheduler")]
pub struct UnknownService {
    /// The text that should name a service.
    pub found: String,
}

impl ControlPlaneService {
    /// All services, in the order of the enum.
    pub const ALL: [Self; 5] = [Self::Operator, Self::Placement, Self::Injector, Self::Sentry, Self::Scheduler];

    /// The short name, such as `operator`, which is the value of the pod annotation `dapr.io/control-plane`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Placement => "placement",
            Self::Injector => "injector",
            Self::Sentry => "sentry",
            Self::Scheduler => "scheduler",
        }
    }

    /// App id as text, `dapr-<name>`.
    pub const fn app_id_str(self) -> &'static str {
        match self {
            Self::Operator => "dapr-operator",
            Self::Placement => "dapr-placement",
            Self::Injector => "dapr-injector",
            Self::Sentry => "dapr-sentry",
            Self::Scheduler => "dapr-scheduler",
        }
    }

    /// App id, `dapr-<name>`.
    pub fn app_id(self) -> AppId {
        AppId::from_legal(self.app_id_str())
    }

    /// The service with this app id.
    pub fn from_app_id(app_id: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|service| service.app_id_str() == app_id)
    }
}

impl FromStr for ControlPlaneService {
    type Err = UnknownService;

    fn from_str(text: &str) -> Result<Self, UnknownService> {
        Self::ALL
            .into_iter()
            .find(|service| service.name() == text)
            .ok_or_else(|| UnknownService { found: text.to_owned() })
    }
}

impl fmt::Display for ControlPlaneService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
