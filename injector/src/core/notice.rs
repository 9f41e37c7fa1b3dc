//! Decides whether a review results in a Kubernetes Event on the pod's controller, and with which text.
//!
//! A pod that gets no working sidecar needs such an Event, because controllers drop the admission warnings that are
//! meant for users.

use super::controller::Controller;
use super::finding::PodFinding;
use super::outcome::Outcome;
use super::request::Request;
use super::size;

/// An Event for the controller of a pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    pub controller: Controller,
    pub reason: &'static str,
    pub note: String,
}

impl Notice {
    /// The Event for a pod that was skipped or rejected, or whose existing sidecar cannot start. `None` for other
    /// outcomes, for dry runs, for pods with too many JSON values to parse, and for pods without a controller of a
    /// built-in kind.
    pub(super) fn of(request: &Request<'_>, outcome: &Outcome, findings: &[PodFinding]) -> Option<Self> {
        let (reason, note) = match outcome {
            Outcome::AlmostAsked | Outcome::Unlisted { .. } => {
                ("SidecarInjectionSkipped", findings.first()?.to_string())
            }
            Outcome::Denied(denial) => ("SidecarInjectionFailed", format!("no pod is created: {denial}")),
            Outcome::HasSidecar => ("SidecarCannotStart", findings.first()?.to_string()),
            Outcome::Injected | Outcome::NotAPod | Outcome::NotAsked => return None,
        };
        // Check the size again: the pod may have been rejected as too large, and parsing its `ownerReferences` can take
        // 30 times the memory of their text.
        let pod = request.object.filter(|pod| !request.dry_run && size::check_json(pod.get()).is_ok())?;
        Some(Self { controller: Controller::of(&request.namespace, pod)?, reason, note })
    }
}
