//! The checks for setups that rely on something which is off by default because it could leak data: the Role for
//! reading Secrets, the scheduler's `/backlog`, and a default `dapr.io/env` for pods without a verified controller.

use k8s_openapi::api::core::v1 as k8s;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use rules::sidecar::annotations::ENV;
use rules::sidecar::pod::{CONTROLLERS, SIDECAR_NAME};
use serde_json::Value;

use super::differences::Setup;
use super::facts::Facts;
use super::sidecars::listed;
use super::verdict::Verdict;
use crate::core::facts::object::{annotation, name, namespace};
use crate::core::facts::pod::{Pod, container_named};
use crate::core::facts::role::Role;
use crate::core::output::words::{items, some, text};

/// The RoleBinding with which the ServiceAccount `default` reads all Secrets of its namespace.
pub const SECRET_READER: &str = "dapr-secret-reader";
pub(super) const SECRETS: &str = "docs/security.md#secrets-that-apps-read";

/// Names, for a message, the pods with a sidecar that run as the namespace's ServiceAccount `default`, and so can read
/// Secrets through [`SECRET_READER`].
pub(super) fn secret_readers(facts: &Facts, namespace: &str) -> String {
    let is_bound = |pod: &&Pod| pod.namespace == namespace && pod.account == "default";
    let pods: Vec<_> = facts.pods.iter().flatten().filter(is_bound).collect();
    if pods.is_empty() { "no pod with a sidecar".into() } else { listed(&pods) }
}

/// Warns if [`SECRET_READER`] exists in the control plane's namespace, where it exposes the CA's private key.
pub fn secret_reader(facts: &Facts) -> Option<Verdict> {
    let namespace = facts.secret_readers.iter().flatten().find(|namespace| **namespace == facts.namespace)?;
    let message = format!(
        "the RoleBinding {SECRET_READER} lets the ServiceAccount default of {namespace} read the key of the CA; that \
         account is used by {}",
        secret_readers(facts, namespace)
    );
    let fix =
        "give those apps a narrower Role, and upgrade, which removes it; then replace the root and retire the old one";
    Some(Verdict::warning(message, fix, SECRETS))
}

/// The name of a ScaledObject or ScaledJob of KEDA, as "namespace/name", if it asks the scheduler's `/backlog`.
pub fn backlog_user(autoscaler: &Value) -> Option<String> {
    let mut urls = items(&autoscaler["spec"]["triggers"]).iter().map(|trigger| text(&trigger["metadata"]["url"]));
    let asks = urls.any(|url| url.contains(Role::Scheduler.workload()) && url.contains("/backlog?"));
    asks.then(|| format!("{}/{}", text(&autoscaler["metadata"]["namespace"]), text(&autoscaler["metadata"]["name"])))
}

/// Names the autoscalers that use `/backlog`, unless the scheduler is told to serve it.
pub fn backlog(facts: &Facts) -> Option<Verdict> {
    let users = some(facts.backlog_users.as_ref().ok().filter(|users| !users.is_empty())?);
    let is_open = facts.service(Role::Scheduler)?.has_switch("--serve-backlog");
    let message =
        format!("this release closes /backlog by default, so the autoscalers {users} cannot start their apps");
    let (fix, link) = (
        "set dapr_scheduler.serveBacklog=true, with --reset-then-reuse-values in place of --reuse-values",
        "docs/scheduler.md#waking-an-app-for-its-jobs",
    );
    (!is_open).then(|| Verdict::warning(message, fix, link))
}

/// The value of a container's environment variable. `None` if it is not set, and empty if it is set by a reference.
fn variable<'a>(pod: &'a k8s::Pod, container: &str, name: &str) -> Option<&'a str> {
    let mut variables = container_named(pod.spec.as_ref()?, container)?.env.iter().flatten();
    variables.find(|variable| variable.name == name).map(|variable| variable.value.as_deref().unwrap_or_default())
}

fn is_verifiable(owner: &OwnerReference) -> bool {
    let is_built_in = CONTROLLERS.iter().any(|(version, kind, _)| owner.api_version == *version && owner.kind == *kind);
    is_built_in && owner.controller == Some(true)
}

/// Warns of pods whose sidecar has a default `dapr.io/env`, although the injector cannot verify their controller.
pub fn default_variables(setup: &Setup) -> Option<Verdict> {
    let defaults = |pod| variable(pod, Role::Injector.workload(), "DAPRCP_INJECTOR_ANNOTATION_DEFAULTS");
    let of_chart: Value = serde_json::from_str(setup.pods.iter().find_map(defaults).unwrap_or("{}")).ok()?;
    let loses_them = |pod: &&k8s::Pod| {
        let home = setup.namespaces.iter().find(|it| name(&it.metadata) == namespace(&pod.metadata));
        let of_namespace = home.map(|it| annotation(&it.metadata, ENV.key)).filter(|value| !value.is_empty());
        let first = of_namespace.unwrap_or(text(&of_chart[ENV.key])).split_once('=');
        let mut owners = pod.metadata.owner_references.iter().flatten();
        first.is_some_and(|(name, _)| variable(pod, SIDECAR_NAME, name.trim()).is_some())
            && annotation(&pod.metadata, ENV.key).is_empty()
            && !owners.any(is_verifiable)
    };
    let pods: Vec<_> = setup.pods.iter().filter(loses_them).filter_map(Pod::read).collect();
    let message = format!(
        "new pods like {} get no default {}, because the injector cannot verify their controller",
        listed(&pods.iter().collect::<Vec<_>>()),
        ENV.key
    );
    let fix = format!("annotate these pods themselves with {}", ENV.key);
    (!pods.is_empty()).then(|| Verdict::warning(message, fix, "docs/injector.md#defaults"))
}
