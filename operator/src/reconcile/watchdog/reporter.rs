//! Reports what the watchdog does about pods that lack their sidecar, as log lines and as Kubernetes Events on the pods
//! and their controllers.

use std::collections::{HashMap, HashSet};
use std::error::Error;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Resource, ResourceExt};
use runtime::events::{Events, Report, Severity};
use runtime::log_limiter::LogLimiter;

use crate::core::eviction::controller::is_job;
use crate::core::eviction::watchdog::Candidate;
use crate::dynamic_resource::reference_to_owner;
use crate::uninjected_pods::EVENT_REASON;

pub(super) struct Reporter {
    pub(super) events: Events,
    /// Rate-limits the log lines about the pods of each namespace.
    log: LogLimiter<String>,
    /// The last reported reason for not evicting each pod, by the pod's UID.
    reported: HashMap<String, String>,
    /// Problems of the watchdog itself that were already logged.
    warned: HashSet<&'static str>,
}

impl Reporter {
    pub(super) fn new(events: Events) -> Self {
        Self { events, log: LogLimiter::strict(), reported: HashMap::new(), warned: HashSet::new() }
    }

    /// Forgets the reported reasons of all pods that are not in `present`.
    pub(super) fn forget_others(&mut self, present: &[Candidate]) {
        let present: HashSet<&str> = present.iter().map(|candidate| candidate.uid.as_str()).collect();
        self.reported.retain(|uid, _| present.contains(uid.as_str()));
    }

    pub(super) fn evicted(&self, pod: &Pod, owner: &OwnerReference) {
        let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
        if let Some(left_out) = self.log.next(namespace.clone()) {
            tracing::warn!(namespace, pod = name, owner = owner.name, left_out, "evicted a pod without its sidecar");
        }
        let about_owner = reference_to_owner(&namespace, owner);
        let price = if is_job(owner) { "; that may count against the backoffLimit of its Job" } else { "" };
        let note = format!("evicted pod {name}: it had no Dapr sidecar although it is annotated{price}");
        for about in [pod.object_ref(&()), about_owner] {
            self.events.report(Report { about, severity: Severity::Normal, reason: EVENT_REASON, note: note.clone() });
        }
    }

    /// Reports that a pod without its sidecar is not evicted, and why. The report is repeated only if the reason
    /// changes.
    pub(super) fn left(&mut self, pod: &Pod, why: &str) {
        if self.reported.insert(pod.uid().unwrap_or_default(), why.into()).as_deref() != Some(why) {
            let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
            if let Some(left_out) = self.log.next(namespace.clone()) {
                tracing::warn!(namespace, pod = name, why, left_out, "pod without its sidecar is not evicted");
            }
            let note = format!("the pod has no Dapr sidecar although it is annotated, and is not evicted: {why}");
            let about = pod.object_ref(&());
            self.events.report(Report { about, severity: Severity::Warning, reason: EVENT_REASON, note });
        }
    }

    /// Logs that a pod could not be evicted or labelled.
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
