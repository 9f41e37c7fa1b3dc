//! The input of the command `check`: the facts that were read from the cluster, and helpers to look up a service in
//! them.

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

/// What both `check` and `check --pre` read from the cluster. The health of the apps and the prerequisites of an
/// installation are gathered separately.
#[derive(Clone, Debug)]
pub struct Facts {
    pub now: Timestamp,
    /// The namespace of the control plane.
    pub namespace: String,
    /// The version of the API server.
    pub kubernetes: String,
    pub definitions: Vec<Definition>,
    /// The state of each of the five control plane services, including those that are not installed.
    pub services: Seen<Vec<Service>>,
    /// The EndpointSlices in the control plane's namespace.
    pub endpoint_slices: Seen<Vec<EndpointSlice>>,
    /// The injector's MutatingWebhookConfiguration, which helps to explain a failed `injection` probe.
    pub injector_webhook: Seen<MutatingWebhookConfiguration>,
    pub injection: Probe,
    /// The result of a dry run of a `v1alpha1` Subscription. That is not the stored version, so the API server has to
    /// call the conversion webhook.
    pub conversion: Seen<()>,
    /// Whether the API server answered other requests quickly. A dry run that timed out must then have waited for a
    /// webhook.
    pub is_quick: bool,
    pub anchors: Seen<Vec<Certificate>>,
    pub retired_roots: RetiredRoots,
    pub issuer_chain: Seen<Vec<Certificate>>,
    /// The CronJob for scheduled backups, which the chart creates only if they are enabled.
    pub backups: Seen<CronJob>,
    /// The PodDisruptionBudgets in the control plane's namespace; empty if they cannot be read.
    pub budgets: Vec<PodDisruptionBudget>,
    /// The Jobs of the chart's upgrade hooks; empty if they cannot be read.
    pub hooks: Vec<Job>,
    /// The chart's warnings about the Helm values, as Helm's notes show them; empty if they cannot be read.
    pub chart_warnings: String,
    /// The namespaces that have the chart's RoleBinding for reading Secrets.
    pub secret_readers: Seen<Vec<String>>,
    /// The autoscalers that ask the scheduler's `/backlog`.
    pub backlog_users: Seen<Vec<String>>,
    /// The pods of the apps, in all namespaces or in the one that `--namespace` names.
    pub pods: Seen<Vec<Pod>>,
    /// The objects for which `analyze` finds an error.
    pub faulty_objects: Seen<Vec<String>>,
}

impl Facts {
    pub(super) fn service(&self, role: Role) -> Option<&Service> {
        self.services.as_ref().ok()?.iter().find(|service| service.role == role)
    }

    /// The service that places actors: placement, or else a scheduler with placement enabled. `None` unless it is this
    /// project's implementation.
    pub(super) fn placer(&self) -> Option<&Service> {
        let of = |role| self.service(role).filter(|service| service.wanted.is_some() && service.is_ours());
        of(Role::Placement).or_else(|| of(Role::Scheduler).filter(|scheduler| scheduler.has_switch(PLACES_ACTORS)))
    }

    /// Runs the check `judge` on a service. Returns `None` if the service is not installed, and an unknown status if
    /// the services could not be read.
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

/// One CRD, as this release ships it and as the cluster has it. Both are JSON, because their schemas are compared field
/// by field, in the order in which they are written.
#[derive(Clone, Debug)]
pub struct Definition {
    pub released: Value,
    pub installed: Seen<Value>,
}

/// The result of testing the injector's webhook with a dry run of a pod.
#[derive(Clone, Debug)]
pub struct Probe {
    pub namespace: String,
    /// The API server's answer. Success alone proves nothing, because the pod is also accepted if the call to the
    /// webhook fails.
    pub answer: Seen<()>,
    /// Whether the injector's request counter rose during a dry run, which shows that the API server reached it.
    pub was_counted: Seen<bool>,
}
