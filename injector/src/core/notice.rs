//! Messages for the controllers of pods without a sidecar. Controllers drop the warnings that are meant for users.

use literals::names::is_subdomain;

use super::finding::PodFinding;
use super::outcome::Outcome;
use super::pod::Owner;
use super::request::Request;
use super::size;

/// Built-in kinds of controllers: API version, kind, and resource name in URLs.
const KINDS: [(&str, &str, &str); 5] = [
    ("apps/v1", "DaemonSet", "daemonsets"),
    ("apps/v1", "ReplicaSet", "replicasets"),
    ("apps/v1", "StatefulSet", "statefulsets"),
    ("batch/v1", "Job", "jobs"),
    ("v1", "ReplicationController", "replicationcontrollers"),
];

/// An Event for the controller of a pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    pub controller: Controller,
    pub reason: &'static str,
    pub note: String,
}

/// The controller that a pod names as its owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Controller {
    /// Group and version, such as `batch/v1`.
    pub api_version: &'static str,
    pub kind: &'static str,
    /// The name in API paths, such as `jobs`.
    pub plural: &'static str,
    pub namespace: String,
    pub name: String,
    /// Random, so only users who may read the controller or its pods know it.
    pub uid: String,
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
        let owner = Owner::controller_of(pod)?;
        Some(Self { controller: Controller::new(&request.namespace, owner)?, reason, note })
    }
}

impl Controller {
    /// `None` if the kind is not built in, or the name is invalid.
    fn new(namespace: &str, owner: Owner) -> Option<Self> {
        let is_its = |(api_version, kind, _): &&(_, _, _)| owner.api_version == *api_version && owner.kind == *kind;
        let (api_version, kind, plural) = *KINDS.iter().find(is_its)?;
        let can_exist = [namespace, &owner.name, &owner.uid].into_iter().all(is_subdomain);
        let Owner { name, uid, .. } = owner;
        can_exist.then(|| Self { api_version, kind, plural, namespace: namespace.to_owned(), name, uid })
    }
}
