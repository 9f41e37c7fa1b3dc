//! Cluster objects that may explain an app's failing requests: the Services behind Components, apps and Components in
//! other namespaces, NetworkPolicies and Ingresses. They are optional evidence, so whatever cannot be read is silently
//! left out.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use kube::core::{Selector, SelectorExt as _};

use crate::core::facts::backend::Backend;
use crate::core::facts::object::{name, namespace};
use crate::core::facts::pod::Pod;
use crate::core::facts::resource::Resource;

#[derive(Debug, Default)]
pub struct Surroundings {
    /// The Services behind Components that cannot answer, each with the reason, such as "has no ready endpoint".
    pub dead: BTreeMap<Backend, &'static str>,
    /// For each name of an app or Component that requests failed to reach, the namespaces in which one of that name
    /// exists.
    pub homes: BTreeMap<String, Vec<String>>,
    pub policies: Vec<NetworkPolicy>,
    pub ingresses: Vec<Ingress>,
}

impl Surroundings {
    /// If all the Services behind a Component are down, returns a sentence that says why for the first one.
    pub(super) fn outage(&self, component: &Resource) -> Option<String> {
        let reasons: Vec<_> = component.backends.iter().map(|one| self.dead.get(one)).collect::<Option<_>>()?;
        let Backend { namespace, name, .. } = component.backends.first()?;
        Some(format!("the Service {namespace}/{name} {}", reasons[0]))
    }

    /// The name of a NetworkPolicy that selects the pod and applies to its traffic in `direction`, which is `Ingress` or
    /// `Egress`.
    pub(super) fn policy(&self, pod: &Pod, direction: &str) -> Option<&str> {
        self.policies.iter().filter(|policy| namespace(&policy.metadata) == pod.namespace).find_map(|policy| {
            let spec =
                policy.spec.as_ref().filter(|spec| spec.policy_types.iter().flatten().any(|it| it == direction))?;
            let selector = Selector::try_from(spec.pod_selector.clone().unwrap_or_default()).ok()?;
            selector.matches(&pod.labels).then(|| name(&policy.metadata))
        })
    }

    /// The name of an Ingress in the namespace `of` that routes to the sidecar's HTTP or gRPC API through this Service.
    pub(super) fn ingress(&self, of: &str, service: &str) -> Option<&str> {
        self.ingresses.iter().filter(|ingress| namespace(&ingress.metadata) == of).find_map(|ingress| {
            let spec = ingress.spec.as_ref()?;
            let paths = spec.rules.iter().flatten().flat_map(|rule| &rule.http).flat_map(|http| &http.paths);
            let targets = paths.map(|path| &path.backend).chain(&spec.default_backend).flat_map(|it| &it.service);
            let mut ports = targets.filter(|target| target.name == service).flat_map(|target| &target.port);
            let is_api = ports.any(|port| {
                matches!(port.number, Some(80 | 50_001))
                    || matches!(port.name.as_deref(), Some("dapr-http" | "dapr-grpc"))
            });
            is_api.then(|| name(&ingress.metadata))
        })
    }
}
