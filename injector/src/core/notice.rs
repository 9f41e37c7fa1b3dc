//! Messages for the controllers of pods without a sidecar. Controllers drop the warnings that are meant for users.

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
    /// `None` for dry runs, for pods without a controller, and for pods that got what they asked for.
    pub(super) fn of(request: &Request<'_>, outcome: &Outcome, findings: &[PodFinding]) -> Option<Self> {
        let (reason, note) = match outcome {
            Outcome::AlmostAsked | Outcome::Unlisted { .. } => {
                ("SidecarInjectionSkipped", findings.first()?.to_string())
            }
            Outcome::Denied(denial) => ("SidecarInjectionFailed", format!("no pod is created: {denial}")),
            Outcome::HasSidecar => ("SidecarCannotStart", findings.first()?.to_string()),
            Outcome::Injected | Outcome::NotAPod | Outcome::NotAsked => return None,
        };
        // The pod may have been refused for its size, and its list of owners can take 30 times the memory of its text.
        let pod = request.object.filter(|pod| !request.dry_run && size::check_json(pod.get()).is_ok())?;
        Some(Self { controller: Controller::of(&request.namespace, pod)?, reason, note })
    }
}
