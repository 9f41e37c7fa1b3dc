//! The read side of a namespace's index: answers to the get calls of sidecars, and figures for metrics and
//! status.
//!
//! "Until the pods are listed" means until the operator's initial list of pods has arrived from the API server.

use std::sync::Arc;

use identity::AppId;

use super::{Found, Index};
use crate::core::Uptime;
use crate::core::api_kind::ApiKind;
use crate::core::distribution::app_configuration::{Assignment, DaprPod};
use crate::core::distribution::entry::State;
use crate::core::distribution::object_version::ObjectVersion;
use crate::core::distribution::old_versions::Memory;
use crate::core::distribution::sidecars::{SidecarCopy, SidecarId, Sidecars};
use crate::core::encoding::object::Object;
use crate::core::reporting::object_problem::ObjectProblem;

impl Index {
    /// Whether a pod of `app` names this Configuration, which allows the app to read it. `None` until the pods are
    /// listed.
    pub fn assignment(&self, app: &AppId, configuration: &str) -> Option<Assignment> {
        self.pods_synced.then(|| self.pods.assignment(app, configuration))
    }

    /// Number of the app's pods; `None` until the pods are listed.
    pub fn pods_of(&self, app: &AppId) -> Option<usize> {
        self.pods_synced.then(|| self.pods.count(app))
    }

    /// Whether the sidecar's pod must be fetched from the API server to learn its Configuration. That is so if the
    /// Configuration is unknown, and the watch knows either no pod of the app or one that was not injected.
    pub fn lacks_pod(&self, id: &SidecarId) -> bool {
        // A sidecar that was not injected may name its Configuration by a flag, which the watch of metadata cannot see.
        let has_own_sidecar = || self.pods.iter().any(|pod| !pod.is_injected && pod.app_id() == id.app_id.as_str());
        self.configuration_of(id).is_none() && (self.pods_of(&id.app_id) == Some(0) || has_own_sidecar())
    }

    /// Looks up one object for a sidecar of `app`. An object whose scopes exclude the app counts as not found.
    pub fn get(&self, kind: ApiKind, name: &str, app: &AppId) -> Found {
        if !self.objects.is_synced(kind) {
            return Found::Waiting;
        }
        let Some(entry) = self.objects.entries(kind).get(name).filter(|entry| entry.is_for(app)) else {
            return Found::Nothing;
        };
        match (&entry.state, entry.announced_version()) {
            (State::Waiting, _) => Found::Waiting,
            // For a sidecar that starts, the last complete version is better than none.
            (State::Partial(_) | State::Refused(_), Some(version))
            | (State::Whole(version), _)
            | (State::Partial(version), None) => Found::Version(Arc::clone(version)),
            (State::Refused(reason), None) => Found::Refused(Arc::clone(reason)),
        }
    }

    pub fn is_synced(&self, kind: ApiKind) -> bool {
        self.objects.is_synced(kind)
    }

    /// The last readable version of an object, regardless of its scopes and of whether its Secrets are resolved.
    pub fn stored(&self, kind: ApiKind, name: &str) -> Option<&Arc<Object>> {
        self.objects.entries(kind).get(name).map(|entry| &entry.object)
    }

    pub fn names(&self, kind: ApiKind) -> impl Iterator<Item = &str> {
        self.objects.entries(kind).keys().map(|name| &**name)
    }

    pub fn problem(&self, kind: ApiKind, name: &str) -> Option<ObjectProblem> {
        self.objects.problem(kind, name).or_else(|| self.held(kind, name))
    }

    /// Whether a Secret of the object is being looked up.
    pub fn is_waiting(&self, kind: ApiKind, name: &str) -> bool {
        self.objects.entries(kind).get(name).is_some_and(|entry| entry.state == State::Waiting)
    }

    /// The Dapr-enabled pods of the namespace; `None` until the pods are listed.
    pub fn pods(&self) -> Option<Vec<DaprPod>> {
        self.pods_synced.then(|| self.pods.iter().cloned().collect())
    }

    /// Records that the sidecar uses the Configuration `name`. `given` is the version that it was sent at its start, if
    /// any.
    pub fn configured(&mut self, id: &SidecarId, name: &str, given: Option<&Arc<ObjectVersion>>, now: Uptime) {
        let sidecar = self.sidecars.get_or_add(id, now);
        sidecar.request_configuration(name);
        if let Some(version) = given {
            sidecar.receive(ApiKind::Configuration, version);
            sidecar.timeline_mut(ApiKind::Configuration).started(now);
        }
    }

    pub fn refers_to_secret(&self, secret: &str) -> bool {
        self.objects.refers_to_secret(secret)
    }

    /// Number of stored objects, except those of which only the name can be read.
    pub fn objects(&self, kind: ApiKind) -> usize {
        self.objects.entries(kind).len()
    }

    /// Number of stored objects that cannot be read.
    pub fn unreadable(&self, kind: ApiKind) -> usize {
        self.objects.unreadable(kind)
    }

    /// The counter of the memory of all versions in the namespace, including those that only connections still hold.
    pub fn memory(&self) -> &Memory {
        self.objects.memory()
    }

    /// Bytes of memory used by superseded versions, which only queues, connections and records of sidecars still hold.
    pub fn old_versions(&self) -> usize {
        self.objects.old_versions()
    }

    pub fn sidecars(&self) -> &Sidecars {
        &self.sidecars
    }

    /// Number of objects on which the sidecar is known to be out of date. Only Configurations, HTTPEndpoints and
    /// Resiliencies are tracked for each sidecar, so this is 0 for the other kinds.
    pub fn lag(&self, kind: ApiKind, id: &SidecarId) -> usize {
        let copy_of = |name: &str| self.sidecars.get(id).map(|sidecar| sidecar.copy_of(kind, name));
        let differences = self.differences(kind, id);
        differences
            .iter()
            .filter(|name| !matches!(copy_of(name), Some(SidecarCopy::Unknown | SidecarCopy::Doubted)))
            .count()
    }
}
