//! One problem of an app, with its fix. A cause is either a fault, which makes the app count as broken, or a note,
//! which can also occur in a working app.

use jiff::Timestamp;
use serde::Serialize;

use crate::core::facts::pod::Pod;
use crate::core::traffic::Peer;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Cause {
    /// An identifier such as `AppPortClosed`, or the code of a rule of `analyze`. It is stable across releases.
    pub reason: &'static str,
    /// Whether the cause is a fault. Otherwise it is a note, and the app may well work.
    pub is_fault: bool,
    pub message: String,
    pub fix: String,
    pub since: Option<Timestamp>,
    /// The names of the affected pods. Empty if the cause concerns the whole app.
    pub pods: Vec<String>,
    /// The name of the Component that has failed, if the cause is about one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub component: Option<String>,
    /// Names what fails now, such as "the Component store". Causes with the same text in different apps of a namespace
    /// are reported as one failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing: Option<String>,
    /// The targets of the failing requests, such as Components, topics or other apps.
    #[serde(skip)]
    pub peers: Vec<Peer>,
    /// For a note that may well be a fault, a sentence about what is not known. The app then does not count as healthy.
    #[serde(skip)]
    pub(super) doubt: Option<String>,
    /// Whether this is a note about an error that has stopped occurring.
    #[serde(skip)]
    pub(super) has_stopped: bool,
}

impl Cause {
    pub(super) fn fault(reason: &'static str, message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { reason, is_fault: true, message: message.into(), fix: fix.into(), ..Self::default() }
    }

    pub(super) fn note(reason: &'static str, message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::fault(reason, message, fix).only_if(false)
    }

    /// Downgrades the cause to a note unless `is_fault` holds.
    pub(super) fn only_if(self, is_fault: bool) -> Self {
        Self { is_fault: self.is_fault && is_fault, ..self }
    }

    /// Sets the time at which the problem began, unless the cause has one already.
    pub(super) fn since(self, since: Option<Timestamp>) -> Self {
        Self { since: self.since.or(since), ..self }
    }

    /// The sort key of causes: faults first, then notes about ongoing problems, and then notes about past ones.
    pub(super) fn rank(&self) -> (bool, bool) {
        (!self.is_fault, self.has_stopped)
    }

    /// Attributes the cause to a single pod.
    pub(super) fn of(self, pod: &Pod) -> Self {
        Self { pods: vec![pod.name.clone()], ..self }
    }

    /// Merges equivalent causes, such as the same reason in several pods. A merged cause keeps the message and fix of
    /// the first one, and gets the earliest start and all the pods.
    pub(super) fn merged(causes: impl Iterator<Item = Self>) -> Vec<Self> {
        let mut merged: Vec<Self> = Vec::new();
        for cause in causes {
            let is_same = |other: &&mut Self| {
                let are_of_pods = !other.pods.is_empty() && !cause.pods.is_empty();
                (other.reason, other.rank(), &other.failing) == (cause.reason, cause.rank(), &cause.failing)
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
