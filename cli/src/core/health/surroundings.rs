//! What the cluster knows around the apps. It only adds to the verdict, so what cannot be read is left out.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use kube::core::{Selector, SelectorExt as _};

use crate::core::facts::backend::Backend;
use crate::core::facts::object::{name, namespace};
use crate::core::facts::pod::Pod;
use crate::core::facts::resource::Resource;

#[derive(Debug, Default)]
pub struct Surroundings {
    /// The backends that cannot answer, with the reason.
    pub dead: BTreeMap<Backend, &'static str>,
    /// The namespaces that have an app or a Component which requests have not reached, by its name.
    pub homes: BTreeMap<String, Vec<String>>,
    pub policies: Vec<NetworkPolicy>,
    pub ingresses: Vec<Ingress>,
}

impl Surroundings {
    /// Says why, if none of the Component's backends can answer.
    pub(super) fn outage(&self, component: &Resource) -> Option<String> {
        let reasons: Vec<_> = component.backends.iter().map(|one| self.dead.get(one)).collect::<Option<_>>()?;
        let Backend { namespace, name, .. } = component.backends.first()?;
        Some(format!("the Service {namespace}/{name} {}", reasons[0]))
    }

    /// A NetworkPolicy that limits the pod's `Ingress` or `Egress`.
    pub(super) fn policy(&self, pod: &Pod, direction: &str) -> Option<&str> {
        self.policies.iter().filter(|policy| namespace(&policy.metadata) == pod.namespace).find_map(|policy| {
            let spec =
                policy.spec.as_ref().filter(|spec| spec.policy_types.iter().flatten().any(|it| it == direction))?;
            let selector = Selector::try_from(spec.pod_selector.clone().unwrap_or_default()).ok()?;
            selector.matches(&pod.labels).then(|| name(&policy.metadata))
        })
    }

    /// An Ingress that leads to one of the sidecar's APIs through this Service.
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
