//! Notes changes in the *ledger*, the record of each object's last change that all replicas share, and repeats those
//! that a sidecar may have missed. A change is *recent* for an hour. The *remembered* kinds are those that sidecars
//! list only at their start: Configurations, HTTPEndpoints and Resiliencies.
//!
//! A replica does not know what a sidecar got from other replicas. So each new stream of a remembered kind gets the
//! recent changes again. A sidecar usually ignores what it has, and the deletion of what it lacks.

use std::sync::Arc;

use super::objects::ObjectChange;
use super::{Effects, Index};
use crate::core::Uptime;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::ledger::{Ledger, Outcome};
use crate::core::distribution::object_version::{Change, Event};
use crate::core::distribution::sidecars::{SidecarCopy, SidecarId};
use crate::core::encoding::startup::Startup;

/// The least time from the creation of a pod to its sidecar's first list, in milliseconds. It includes the second to
/// which Kubernetes rounds that creation down.
const POD_START: u64 = 2_000;

impl Index {
    pub fn ledger(&mut self) -> &mut Ledger {
        &mut self.ledger
    }

    /// Takes in what other replicas, or earlier processes, have written into the ledger.
    pub fn merge_ledger(&mut self, text: &str, now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        self.ledger.merge(text);
        for name in self.trials.keys().cloned().collect::<Vec<_>>() {
            self.share_outcome(&name, &mut effects);
        }
        effects
    }

    /// Notes the revision that a change has brought. A replica that is behind must not undo the record of a newer one,
    /// so an unchanged revision is noted only if the ledger has no record of the object, or only its deletion.
    pub(super) fn note(&mut self, kind: ApiKind, change: &ObjectChange, outcome: Outcome, now: Uptime) {
        let Some(entry) = self.objects.entries(kind).get(&change.name) else { return };
        let is_unrecorded = self.ledger.get(kind, &change.name).is_none_or(|it| it.outcome == Outcome::Deleted);
        if entry.revision != change.revision || is_unrecorded {
            self.ledger.note((kind, &change.name), &entry.revision, outcome, now);
            if kind == ApiKind::Component {
                self.ledger.set_category(&change.name, &Startup::read(&entry.object.template.unresolved()).category);
            }
        }
    }

    /// Notes a change of an object, except for a Component with all its Secrets, whose trial does that.
    pub(super) fn note_change(&mut self, kind: ApiKind, change: &ObjectChange, now: Uptime) {
        match self.objects.entries(kind).get(&change.name) {
            _ if !kind.is_in_ledger() => {}
            None => self.ledger.note_deletion(kind, &change.name, now),
            Some(entry) if kind == ApiKind::Component && entry.is_complete() => {}
            Some(entry) => {
                let is_recorded = self.ledger.outcome(kind, &change.name, &entry.revision).is_some();
                let is_change = self.objects.is_synced(kind) || self.ledger.is_continued && !is_recorded;
                self.note(kind, change, if is_change { Outcome::Changed } else { Outcome::Found }, now);
            }
        }
    }

    /// Notes the deletion of the ledger's objects that the API server does not have, as after a time without operators.
    pub(super) fn note_deletions(&mut self, kind: ApiKind, now: Uptime) {
        let gone = self.ledger.records(kind).filter(|(name, _)| !self.objects.exists(kind, name));
        for name in gone.map(|(name, _)| Arc::clone(name)).collect::<Vec<_>>() {
            self.ledger.note_deletion(kind, &name, now);
        }
    }

    /// Renews the records of remembered kinds that sidecars get only later, so that they stay recent: those of objects
    /// that lack a Secret and, while an event is held back for any sidecar, all recent ones except deletions.
    pub(super) fn renew_waiting(&mut self, now: Uptime) {
        for kind in ApiKind::ALL.into_iter().filter(|kind| kind.is_remembered()) {
            let mut recent = if self.deferred.is_empty() { Vec::new() } else { self.ledger.recent(kind, None, now) };
            recent.retain(|(_, record)| record.outcome != Outcome::Deleted);
            let incomplete = self.objects.entries(kind).iter().filter(|(_, entry)| !entry.is_complete());
            for name in recent.into_iter().map(|it| it.0).chain(incomplete.map(|(name, _)| Arc::clone(name))) {
                self.ledger.renew(kind, &name, now);
            }
        }
    }

    /// Repeats the recent deletions of a remembered kind, and marks its recently changed objects to be sent to the
    /// sidecar again. Only changes later than `after` count. An object that is not safe to send twice is skipped if the
    /// sidecar has its current generation, or if it has not changed since the app's oldest pod started.
    pub(super) fn doubt_recent(&mut self, kind: ApiKind, id: &SidecarId, after: Option<Uptime>, effects: &mut Effects) {
        if !kind.is_remembered() || !self.is_ready(kind) {
            return;
        }
        self.repeat_deletions(kind, id, after, effects);
        for (name, record) in self.ledger.recent(kind, after, effects.now) {
            let Some(entry) = self.objects.entries(kind).get(&name).filter(|it| it.is_for(&id.app_id)) else {
                continue;
            };
            let is_foreign = kind == ApiKind::Configuration
                && self.configuration_of(id) != Some(&name)
                && !self.pods.is_named(&id.app_id, &name);
            if is_foreign || self.difference(kind, id, &name).is_some() {
                continue;
            }
            let is_news = || {
                record.outcome == Outcome::Changed
                    && self.pods.oldest(&id.app_id).is_none_or(|created| created + POD_START < record.at)
            };
            let Some(sidecar) = self.sidecars.get_mut(id).filter(|sidecar| sidecar.has_stream(kind)) else { return };
            let object = &entry.object;
            let has_arrived = matches!(sidecar.copy_of(kind, &name), SidecarCopy::Version(copy)
                if (&copy.object.uid, copy.object.generation) == (&object.uid, object.generation));
            if object.is_repeatable || !has_arrived && is_news() {
                sidecar.doubt(kind, &name);
            }
        }
    }

    /// Sends a deletion for each object with a recent change later than `after`, if it is gone or excludes the app.
    pub(super) fn repeat_deletions(&self, kind: ApiKind, id: &SidecarId, after: Option<Uptime>, effects: &mut Effects) {
        let Some(sidecar) = self.sidecars.get(id) else { return };
        for (name, record) in self.ledger.recent(kind, after, effects.now) {
            let is_unwanted = match self.objects.entries(kind).get(&name) {
                Some(entry) => !entry.is_for(&id.app_id),
                // Without a noted deletion, another replica may merely be ahead of this one.
                None => record.outcome == Outcome::Deleted && !self.objects.exists(kind, &name),
            };
            let is_due = is_unwanted && !(kind.is_remembered() && self.difference(kind, id, &name).is_some());
            if let Some(version) = is_due.then(|| self.ledger.nameplate(kind, &name)).flatten() {
                let event = Event { change: Change::Deleted, version, at: effects.now };
                effects.events.extend(sidecar.streams(kind).map(|stream| (stream, event.clone())));
            }
        }
    }
}
