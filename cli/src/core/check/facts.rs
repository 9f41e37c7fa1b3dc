//! What the checks know about the cluster.

use jiff::Timestamp;
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use serde_json::Value;

use crate::core::check::verdict::Verdict;
use crate::core::facts::certificate::{Certificate, RetiredRoots};
use crate::core::facts::pod::Pod;
use crate::core::facts::role::{PLACES_ACTORS, Role};
use crate::core::facts::seen::Seen;
use crate::core::facts::service::Service;

/// All that `check` has asked the cluster.
#[derive(Clone, Debug)]
pub struct Facts {
    pub now: Timestamp,
    /// The namespace of the control plane.
    pub namespace: String,
    pub kubernetes: String,
    pub definitions: Vec<Definition>,
    /// One for each role.
    pub services: Seen<Vec<Service>>,
    /// Those in the namespace of the control plane.
    pub endpoint_slices: Seen<Vec<EndpointSlice>>,
    /// Its MutatingWebhookConfiguration, which explains a failed probe.
    pub injector_webhook: Seen<MutatingWebhookConfiguration>,
    pub injection: Probe,
    /// A dry run of a Subscription in the version in which it is not stored.
    pub conversion: Seen<()>,
    pub anchors: Seen<Vec<Certificate>>,
    pub retired_roots: RetiredRoots,
    pub issuer_chain: Seen<Vec<Certificate>>,
    /// The CronJob that the chart has if backups are scheduled.
    pub backups: Seen<CronJob>,
    /// Those beside the control plane; none if they cannot be read.
    pub budgets: Vec<PodDisruptionBudget>,
    /// The Jobs of the chart's hooks, as far as they can be listed.
    pub hooks: Vec<Job>,
    /// The warnings about the values in Helm's notes; empty if they cannot be read.
    pub chart_warnings: String,
    /// The pods of all apps.
    pub pods: Seen<Vec<Pod>>,
    /// The objects for which `analyze` finds an error.
    pub faulty_objects: Seen<Vec<String>>,
}

impl Facts {
    pub(super) fn service(&self, role: Role) -> Option<&Service> {
        self.services.as_ref().ok()?.iter().find(|service| service.role == role)
    }

    /// The service that places actors, if it is ours.
    pub(super) fn placer(&self) -> Option<&Service> {
        let of = |role| self.service(role).filter(|service| service.wanted.is_some() && service.is_ours());
        of(Role::Placement).or_else(|| of(Role::Scheduler).filter(|scheduler| scheduler.has_switch(PLACES_ACTORS)))
    }

    /// Judges a service; `None` if it is not installed.
    pub(super) fn of_service(&self, role: Role, judge: impl FnOnce(&Service) -> Option<Verdict>) -> Option<Verdict> {
        match &self.services {
            Err(reason) => Some(Verdict::unknown(reason)),
            Ok(_) => self.service(role).filter(|service| service.wanted.is_some()).and_then(judge),
        }
    }

    pub(super) fn lacks_control_plane(&self) -> bool {
        self.services.as_ref().is_ok_and(|services| services.iter().all(|service| service.wanted.is_none()))
    }
}

/// A CRD as JSON, because its schema is compared field by field, in the order in which it is written.
#[derive(Clone, Debug)]
pub struct Definition {
    pub released: Value,
    pub installed: Seen<Value>,
}

/// A dry run of a pod, for which the API server must call the injector.
#[derive(Clone, Debug)]
pub struct Probe {
    pub namespace: String,
    /// The API server accepts the pod also if the call fails.
    pub answer: Seen<()>,
    /// Whether the injector counted a request meanwhile.
    pub was_counted: Seen<bool>,
}
