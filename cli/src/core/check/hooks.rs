//! What an upgrade leaves if it ends between its two hooks.

use k8s_openapi::api::discovery::v1::EndpointSlice;

use super::facts::Facts;
use super::verdict::Verdict;
use crate::core::facts::object::{label, name};
use crate::core::facts::role::Role;

/// The Service to which sidecars connect.
const STABLE: &str = "dapr-placement-server-api";
/// The first hook adds it to placement's headless Service, and the second removes it.
const HOOKS_SLICE: &str = "dapr-placement-server-upgrade";
const FIX: &str = "unless an upgrade is running, upgrade again, or roll back and run `kubectl dapr upgrade finish`";
const LINK: &str = "docs/upgrade.md#if-an-upgrade-fails";

/// `None` if nothing of the kind is seen, so that `--strict` needs no further right.
pub fn unfinished_upgrade(facts: &Facts) -> Option<Verdict> {
    let slices = facts.endpoint_slices.as_deref().unwrap_or_default();
    // Without a ready replica, the row of that service has the cause.
    if facts.placer().is_some_and(|service| service.ready() > 0) && selects_no_pod(slices) {
        let message = format!("the Service {STABLE} selects no pod, so new sidecars cannot reach placement");
        return Some(Verdict::failed(message, FIX, LINK));
    }
    let held = facts.services.iter().flatten().filter(|service| service.is_held);
    let mut left: Vec<_> =
        held.map(|service| format!("Kubernetes does not update the pods of {}", service.role.workload())).collect();
    if slices.iter().any(|slice| name(&slice.metadata) == HOOKS_SLICE) {
        left.push(format!("the Service {} is diverted", Role::Placement.workload()));
    }
    let message = format!("an upgrade has not run its second hook: {}", left.join(", and "));
    (!left.is_empty()).then(|| Verdict::warning(message, FIX, LINK))
}

/// Helm only says that a hook has timed out.
pub fn unfinished_job(facts: &Facts) -> Option<Verdict> {
    let job = facts.hooks.iter().find(|job| job.status.as_ref().is_none_or(|it| it.completion_time.is_none()))?;
    let (job, namespace) = (name(&job.metadata), &facts.namespace);
    let fix = format!("if Helm has given up, its log tells why: kubectl logs -n {namespace} job/{job}");
    Some(Verdict::note(&format!("the hook {job} has not finished"), &fix, LINK))
}

/// A slice also lists the pods that are not ready, and a Service without pods has an empty one.
fn selects_no_pod(slices: &[EndpointSlice]) -> bool {
    let mut own =
        slices.iter().filter(|slice| label(&slice.metadata, "kubernetes.io/service-name") == STABLE).peekable();
    own.peek().is_some() && own.all(|slice| slice.endpoints.is_empty())
}
