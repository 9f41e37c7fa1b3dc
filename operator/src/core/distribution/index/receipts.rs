//! Reports which objects a sidecar was sent and when, and which are withheld from it and why. The route
//! `/sidecars.json` serves these *receipts* to `kubectl dapr`.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Index;
use crate::core::Uptime;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::entry::{Entry, State};
use crate::core::distribution::object_version::ObjectVersion;
use crate::core::distribution::sidecars::{Sidecar, SidecarCopy, SidecarId};
use crate::core::distribution::trial::{Running, Stage, Trial};

/// The delivery state of one object to one sidecar, as far as this process knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Receipt {
    /// This generation of the object was sent to the sidecar. Sidecars do not report whether they could load it.
    Sent { generation: i64, at: Option<Uptime> },
    /// The sidecar lacks the currently stored version of the object, or the value of one of its Secrets.
    Withheld { reason: &'static str, since: Option<Uptime> },
    /// It is unknown what the sidecar has, for example because another operator process may have sent the object.
    Unknown,
}

impl Index {
    /// Returns receipts, each with the object's name, for the objects of `kind` that are meant for the sidecar. An
    /// object has two receipts if one version was sent, and a newer version or a value is withheld.
    ///
    /// `queued` names the objects with an event that still waits in the sidecar's queue.
    pub fn receipts(&self, kind: ApiKind, id: &SidecarId, queued: &BTreeSet<String>) -> Vec<(Arc<str>, Receipt)> {
        let Some(sidecar) = self.sidecars.get(id) else {
            return Vec::new();
        };
        let mut receipts = Vec::new();
        for (name, entry) in self.objects.entries(kind).iter().filter(|(_, entry)| entry.is_for(&id.app_id)) {
            let own = self.configuration_of(id);
            let [first, second] = if kind == ApiKind::Configuration && own != Some(name) {
                let is_disputed = own.is_none() && self.pods.is_named(&id.app_id, name);
                [is_disputed.then_some(Receipt::Withheld { reason: "PodsDisagree", since: None }), None]
            } else if queued.contains(&**name) {
                [Some(Receipt::Withheld { reason: "Queued", since: Some(entry.changed_at) }), None]
            } else if let Some(trial) = self.trial(kind, name) {
                let [sent, behind] = on_trial(trial, entry, sidecar);
                [sent, problem(entry).or(behind)]
            } else {
                let [sent, behind] = if kind.is_remembered() {
                    remembered(kind, name, entry, sidecar)
                } else {
                    polled(kind, name, entry, sidecar)
                };
                let deferred = Receipt::Withheld { reason: "AfterTrial", since: Some(entry.changed_at) };
                let is_deferred = kind.is_remembered() && self.deferred.contains(id);
                [sent, problem(entry).or(behind.map(|behind| if is_deferred { deferred } else { behind }))]
            };
            receipts.extend(first.into_iter().chain(second).map(|receipt| (Arc::clone(name), receipt)));
        }
        receipts
    }
}

/// A `Withheld` receipt if the object has a problem, or waits for a Secret.
fn problem(entry: &Entry) -> Option<Receipt> {
    match entry.problem() {
        Some(problem) => Some(Receipt::Withheld { reason: problem.reason(), since: Some(entry.reported_at) }),
        None => (entry.state == State::Waiting).then_some(Receipt::Withheld { reason: "SecretAwaited", since: None }),
    }
}

/// The receipt for a change that the sidecar missed because it had no update stream open.
fn no_stream(entry: &Entry) -> Receipt {
    Receipt::Withheld { reason: "NoStream", since: Some(entry.changed_at) }
}

/// Like [`remembered`], for a Component whose newest version is on trial.
fn on_trial(trial: &Trial, entry: &Entry, sidecar: &Sidecar) -> [Option<Receipt>; 2] {
    let sent = |version: &ObjectVersion, at| Some(Receipt::Sent { generation: version.object.generation, at });
    let reason = if matches!(trial.stage, Stage::Held(_)) { "ChangeHeld" } else { "OnTrial" };
    let withheld = Some(Receipt::Withheld { reason, since: Some(entry.changed_at) });
    match sidecar.streams(ApiKind::Component).find_map(|stream| trial.running.get(&stream.connection)) {
        Some(Running::Newest) => {
            [sent(&trial.newest, sidecar.timeline(ApiKind::Component).sent_at(entry.changed_at)), None]
        }
        Some(Running::Older(older)) => [sent(older, None), withheld],
        Some(Running::Nothing) => [None, withheld],
        Some(Running::Unknown) | None => [Some(Receipt::Unknown), None],
    }
}

/// The receipts for a kind of which the index records each sidecar's copy. The first says what the sidecar has. The
/// second is set if that is not the latest version, and says why.
fn remembered(kind: ApiKind, name: &str, entry: &Entry, sidecar: &Sidecar) -> [Option<Receipt>; 2] {
    match sidecar.copy_of(kind, name) {
        SidecarCopy::Version(version) => {
            let at = sidecar.event_sent_at(kind, name).or(sidecar.timeline(kind).first_list());
            let is_behind = !version.object.has_same_spec(&entry.object);
            [Some(Receipt::Sent { generation: version.object.generation, at }), is_behind.then(|| no_stream(entry))]
        }
        SidecarCopy::Absent => [None, Some(no_stream(entry))],
        SidecarCopy::Unknown | SidecarCopy::Doubted | SidecarCopy::Uncertain(_) => [Some(Receipt::Unknown), None],
    }
}

/// Like [`remembered`], for the kinds that sidecars poll, whose copies are not recorded. Every list and every open
/// stream delivers the latest version, so the receipts follow from when the sidecar listed and when it was connected.
fn polled(kind: ApiKind, name: &Arc<str>, entry: &Entry, sidecar: &Sidecar) -> [Option<Receipt>; 2] {
    let timeline = sidecar.timeline(kind);
    if sidecar.has_unresolved(kind, name) {
        return [Some(Receipt::Sent { generation: entry.object.generation, at: timeline.first_list() }), None];
    }
    let Some(version) = entry.announced_version() else {
        return [None, None];
    };
    match timeline.sent_at(entry.changed_at) {
        at @ Some(_) => [Some(Receipt::Sent { generation: version.object.generation, at }), None],
        None if timeline.first_list().is_some() => [None, Some(no_stream(entry))],
        None => [Some(Receipt::Unknown), None],
    }
}
