//! The checks for an upgrade that did not finish. The chart runs one hook before an upgrade, which stops Kubernetes
//! from replacing pods and diverts placement's headless Service by adding an EndpointSlice to it, and a second hook
//! afterwards, which undoes that. These checks find what is left if the second hook never completes.

use k8s_openapi::api::discovery::v1::EndpointSlice;

use super::facts::Facts;
use super::verdict::Verdict;
use crate::core::facts::object::{label, name};
use crate::core::facts::role::Role;

/// The Service through which sidecars connect to placement.
const STABLE: &str = "dapr-placement-server-api";
/// The EndpointSlice that the first hook adds to placement's headless Service, and that the second hook removes.
const HOOKS_SLICE: &str = "dapr-placement-server-upgrade";
const FIX: &str = "unless an upgrade is running, upgrade again, or roll back and run `kubectl dapr upgrade finish`";
const LINK: &str = "docs/upgrade.md#if-an-upgrade-fails";

/// Reports what an unfinished upgrade has left behind. `None` if nothing is found, even if the EndpointSlices cannot be
/// read, so that passing `--strict` needs no further permission.
pub fn unfinished_upgrade(facts: &Facts) -> Option<Verdict> {
    let slices = facts.endpoint_slices.as_deref().unwrap_or_default();
    // If no replica is ready, the row about that service already reports the cause.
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

/// Names a hook's Job that has not completed, and points to its log. Helm itself only says that a hook has timed out.
pub fn unfinished_job(facts: &Facts) -> Option<Verdict> {
    let job = facts.hooks.iter().find(|job| job.status.as_ref().is_none_or(|it| it.completion_time.is_none()))?;
    let (job, namespace) = (name(&job.metadata), &facts.namespace);
    let fix = format!("if Helm has timed out, its log tells why: kubectl logs -n {namespace} job/{job}");
    Some(Verdict::note(&format!("the hook {job} has not finished"), &fix, LINK))
}

/// Whether the selector of the Service `STABLE` matches no pod at all. EndpointSlices also list pods that are not
/// ready, and a Service without any pod has an empty slice.
fn selects_no_pod(slices: &[EndpointSlice]) -> bool {
    let mut own =
        slices.iter().filter(|slice| label(&slice.metadata, "kubernetes.io/service-name") == STABLE).peekable();
    own.peek().is_some() && own.all(|slice| slice.endpoints.is_empty())
}
