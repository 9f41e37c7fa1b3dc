//! One thing that is wrong with an app, and what to do.

use jiff::Timestamp;
use serde::Serialize;

use crate::core::facts::pod::Pod;
use crate::core::traffic::Peer;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Cause {
    /// Such as `AppPortClosed`, or the code of a rule. It stays the same in later releases.
    pub reason: &'static str,
    /// Otherwise it is a note: the app may work.
    pub is_fault: bool,
    pub message: String,
    pub fix: String,
    pub since: Option<Timestamp>,
    /// Empty if it concerns the whole app.
    pub pods: Vec<String>,
    /// The Component that has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub component: Option<String>,
    /// What fails now, such as "the Component store". Other apps may have the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing: Option<String>,
    /// The requests that fail.
    #[serde(skip)]
    pub peers: Vec<Peer>,
}

impl Cause {
    pub(super) fn fault(reason: &'static str, message: impl Into<String>, fix: impl Into<String>) -> Self {
        let (message, fix) = (message.into(), fix.into());
        let (since, pods, component, failing, peers) = Default::default();
        Self { reason, is_fault: true, message, fix, since, pods, component, failing, peers }
    }

    pub(super) fn note(reason: &'static str, message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::fault(reason, message, fix).only_if(false)
    }

    /// Otherwise it becomes a note.
    pub(super) fn only_if(self, is_fault: bool) -> Self {
        Self { is_fault: self.is_fault && is_fault, ..self }
    }

    pub(super) fn since(self, since: Option<Timestamp>) -> Self {
        Self { since: self.since.or(since), ..self }
    }

    pub(super) fn of(self, pod: &Pod) -> Self {
        Self { pods: vec![pod.name.clone()], ..self }
    }

    /// Pods with the same reason share the words of the first one.
    pub(super) fn merged(causes: impl Iterator<Item = Self>) -> Vec<Self> {
        let mut merged: Vec<Self> = Vec::new();
        for cause in causes {
            let is_same = |other: &&mut Self| {
                let are_of_pods = !other.pods.is_empty() && !cause.pods.is_empty();
                (other.reason, other.is_fault, &other.failing) == (cause.reason, cause.is_fault, &cause.failing)
                    && (other.message == cause.message
                        || cause.failing.is_some()
                        || (are_of_pods && !other.pods.contains(&cause.pods[0])))
            };
            match merged.iter_mut().find(is_same) {
                Some(same) => {
                    same.since = same.since.into_iter().chain(cause.since).min();
                    same.pods.extend(cause.pods);
                    same.pods.dedup();
                    same.peers.extend(cause.peers);
                }
                None => merged.push(cause),
            }
        }
        merged
    }
}
