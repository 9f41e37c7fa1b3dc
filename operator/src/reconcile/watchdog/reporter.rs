//! Reports of the watchdog: lines in the log, and Events on pods and their controllers.

use std::collections::HashSet;
use std::error::Error;

use k8s_openapi::api::core::v1::{ObjectReference, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Resource, ResourceExt};
use runtime::events::{Events, Report, Severity};
use runtime::log_limiter::LogLimiter;

use crate::core::watchdog::Candidate;
use crate::uninjected_pods::EVENT_REASON;

pub(super) struct Reporter {
    events: Events,
    /// Limits the messages about pods of each namespace.
    log: LogLimiter<String>,
    /// UID and problem of pods that were already reported.
    reported: HashSet<(String, &'static str)>,
    /// Problems of the watchdog itself that were already logged.
    warned: HashSet<&'static str>,
}

impl Reporter {
    pub(super) fn new(events: Events) -> Self {
        Self { events, log: LogLimiter::strict(), reported: HashSet::new(), warned: HashSet::new() }
    }

    /// Forgets all pods but these.
    pub(super) fn forget_others(&mut self, present: &[Candidate]) {
        let present: HashSet<&str> = present.iter().map(|candidate| candidate.uid.as_str()).collect();
        self.reported.retain(|(uid, _)| present.contains(uid.as_str()));
    }

    pub(super) fn evicted(&self, pod: &Pod, owner: &OwnerReference) {
        let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
        if let Some(left_out) = self.log.next(namespace.clone()) {
            tracing::warn!(namespace, pod = name, owner = owner.name, left_out, "evicted a pod without its sidecar");
        }
        let about_owner = ObjectReference {
            api_version: Some(owner.api_version.clone()),
            kind: Some(owner.kind.clone()),
            name: Some(owner.name.clone()),
            uid: Some(owner.uid.clone()),
            namespace: Some(namespace),
            ..ObjectReference::default()
        };
        let note =
            format!("evicted pod {name}: it had no Dapr sidecar although it is annotated; its successor gets one");
        for about in [pod.object_ref(&()), about_owner] {
            self.events.report(Report { about, severity: Severity::Normal, reason: EVENT_REASON, note: note.clone() });
        }
    }

    /// The pod has no sidecar and is not evicted. Reports each pod and `problem` once.
    pub(super) fn left(&mut self, pod: &Pod, problem: &'static str, why: &str) {
        if self.reported.insert((pod.metadata.uid.clone().unwrap_or_default(), problem)) {
            let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
            if let Some(left_out) = self.log.next(namespace.clone()) {
                tracing::warn!(namespace, pod = name, why, left_out, "pod without its sidecar is not evicted");
            }
            let note = format!("the pod has no Dapr sidecar although it is annotated, and is not evicted: {why}");
            let about = pod.object_ref(&());
            self.events.report(Report { about, severity: Severity::Warning, reason: EVENT_REASON, note });
        }
    }

    /// The pod could not be evicted or labelled.
    pub(super) fn failed(&self, candidate: &Candidate, error: &(dyn Error + 'static)) {
        let Candidate { namespace, name, .. } = candidate;
        if let Some(left_out) = self.log.next(namespace.clone()) {
            tracing::error!(error, namespace, pod = name, left_out, "watchdog could not evict or label a pod");
        }
    }

    pub(super) fn warn_once(&mut self, problem: &'static str, error: &(dyn Error + 'static), message: &'static str) {
        if self.warned.insert(problem) {
            tracing::warn!(error, "{message}");
        }
    }
}
