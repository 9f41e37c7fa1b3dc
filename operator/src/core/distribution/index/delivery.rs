//! Decides which sidecars receive an event, and which events a sidecar missed while it was disconnected.
//!
//! For most kinds, a change simply goes to the open streams of all apps in scope. Sidecars never list Configurations,
//! HTTPEndpoints and Resiliencies again, so for these *remembered* kinds the index records each sidecar's copy, and
//! sends the difference between that copy and the current version.

use std::collections::BTreeSet;
use std::sync::Arc;

use identity::AppId;

use super::objects::ObjectChange;
use super::{Effects, Index};
use crate::core::Uptime;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::entry::{State, Transition};
use crate::core::distribution::object_version::{Change, Event, ObjectVersion};
use crate::core::distribution::sidecars::{SidecarCopy, SidecarId};

impl Index {
    /// Turns the change of an object, if there is one, into events in `effects`.
    pub(super) fn deliver(&mut self, kind: ApiKind, change: Option<ObjectChange>, effects: &mut Effects) {
        let Some(change) = change else {
            return;
        };
        self.note_change(kind, &change, effects.now);
        let (name, ends_unresolved) = (Arc::clone(&change.name), change.ends_unresolved);
        let was_withheld = change.was_unreadable || ends_unresolved;
        let transition = if kind == ApiKind::Component { self.try_first(change, effects) } else { change.transition };
        if ends_unresolved {
            self.sidecars.forget_unresolved(kind, &name);
        }
        if let Some(transition) = transition {
            self.announce(kind, &name, &transition, effects);
        }
        if was_withheld {
            self.send_again(kind, &name, effects);
        }
        if kind == ApiKind::Component {
            self.send_deferred(effects);
        }
    }

    /// Adds an event to `effects` for each open stream whose sidecar is affected by the transition.
    fn announce(&mut self, kind: ApiKind, name: &Arc<str>, transition: &Transition, effects: &mut Effects) {
        if !kind.is_remembered() {
            for (id, sidecar) in self.sidecars.iter() {
                let Some((change, version)) = transition.for_app(&id.app_id) else {
                    continue;
                };
                for stream in sidecar.streams(kind) {
                    effects.events.push((stream, Event { change, version: Arc::clone(version), at: effects.now }));
                }
            }
            return;
        }
        for id in self.connected(kind) {
            let is_of_others =
                kind == ApiKind::Configuration && self.configuration_of(&id).is_some_and(|own| own != &**name);
            if let Some(sidecar) = self.sidecars.get_mut(&id)
                && !is_of_others
            {
                // The sidecar was connected all the time, so it has the version that was sent before.
                sidecar.assume(kind, name, transition.had_by(&id.app_id));
            }
            self.send_difference(kind, &id, name, effects);
        }
    }

    /// Brings connected sidecars up to date on an object of a remembered kind that has become readable again, or has
    /// got its Secrets. Until then it was not sent to sidecars that reconnected, so they may lack its last change.
    fn send_again(&mut self, kind: ApiKind, name: &Arc<str>, effects: &mut Effects) {
        for id in self.connected(kind).into_iter().filter(|_| kind.is_remembered()) {
            self.send_difference(kind, &id, name, effects);
        }
    }

    /// Records the sidecar's copies of a remembered kind just before its stream ends. While connected, the sidecar
    /// received every change. So it is assumed to have the last announced version, even if another operator process
    /// sent that. An unknown copy stays unknown if the object is unreadable, or is a Configuration that the sidecar was
    /// not sent.
    pub(super) fn record_received(&mut self, kind: ApiKind, id: &SidecarId) {
        if !kind.is_remembered() || !self.is_ready(kind) {
            return;
        }
        let own = self.configuration_of(id).filter(|_| kind == ApiKind::Configuration).map(ToOwned::to_owned);
        let Some(sidecar) = self.sidecars.get_mut(id).filter(|sidecar| sidecar.has_stream(kind)) else {
            return;
        };
        for (name, entry) in self.objects.entries(kind).iter().filter(|(_, entry)| entry.is_for(&id.app_id)) {
            let was_sent = match own.as_deref() {
                Some(own) => own == &**name,
                // While the app's pods name different Configurations, its sidecars are sent none. If the Configuration
                // is safe to send twice, the copy stays unknown, so that the sidecar still gets it later.
                None => kind != ApiKind::Configuration || !entry.object.is_repeatable,
            };
            if entry.is_unreadable() || !was_sent {
                sidecar.mark_unknown(kind, name);
            } else {
                sidecar.assume(kind, name, entry.announced_to(&id.app_id));
            }
        }
        sidecar.mark_listed(kind);
    }

    /// Marks the sidecar's copy as unknown for each object in its scope that this process has not announced to its app,
    /// unless that copy is already known. Another replica may have given the sidecar such an object in a list, with
    /// unresolved Secrets.
    ///
    /// Called when a stream opens, and again when the operator's first list of the kind arrives.
    pub(super) fn mark_unknown(&mut self, kind: ApiKind, id: &SidecarId) {
        let Some(sidecar) = self.sidecars.get_mut(id).filter(|sidecar| sidecar.has_stream(kind)) else {
            return;
        };
        for (name, entry) in self.objects.entries(kind) {
            if entry.is_for(&id.app_id) && entry.announced_to(&id.app_id).is_none() {
                sidecar.mark_unknown(kind, name);
            }
        }
    }

    fn connected(&self, kind: ApiKind) -> Vec<SidecarId> {
        let connected = self.sidecars.iter().filter(|(_, sidecar)| sidecar.has_stream(kind));
        connected.map(|(id, _)| id.clone()).collect()
    }

    /// Sends the sidecars of `apps`, whose pods have changed, the Configuration that now applies to them, if they lack
    /// it.
    pub(super) fn send_configurations(&mut self, apps: &BTreeSet<String>, now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        if apps.is_empty() {
            return effects;
        }
        effects.wakes.insert(ApiKind::Configuration);
        let of_apps = self.sidecars.iter().filter(|(id, _)| apps.contains(id.app_id.as_str()));
        let ids: Vec<SidecarId> = of_apps.map(|(id, _)| id.clone()).collect();
        for id in ids {
            self.catch_up(ApiKind::Configuration, &id, &mut effects);
        }
        effects
    }

    /// Sends every sidecar what it may have missed, after the operator's first list from the API server.
    pub(super) fn catch_up_all(&mut self, kind: ApiKind, effects: &mut Effects) {
        let ids: Vec<SidecarId> = self.sidecars.iter().map(|(id, _)| id.clone()).collect();
        for id in ids {
            self.mark_unknown(kind, &id);
            self.doubt_recent(kind, &id, None, effects);
            self.catch_up(kind, &id, effects);
        }
    }

    /// Sends the sidecar an event for each object of a remembered kind on which it is out of date.
    pub(super) fn catch_up(&mut self, kind: ApiKind, id: &SidecarId, effects: &mut Effects) {
        for name in self.differences(kind, id) {
            self.send_difference(kind, id, &name, effects);
        }
    }

    /// Sends the events of remembered kinds that were held back, except where `must_not_reload` is still true.
    pub(super) fn send_deferred(&mut self, effects: &mut Effects) {
        for id in std::mem::take(&mut self.deferred) {
            for kind in ApiKind::ALL {
                self.catch_up(kind, &id, effects);
            }
        }
    }

    /// Names of the objects for which the sidecar needs an event. Empty for kinds that are not remembered.
    pub(super) fn differences(&self, kind: ApiKind, id: &SidecarId) -> Vec<Arc<str>> {
        let Some(sidecar) = self.sidecars.get(id).filter(|_| kind.is_remembered() && self.is_ready(kind)) else {
            return Vec::new();
        };
        let mut names: BTreeSet<Arc<str>> = sidecar.names(kind).cloned().collect();
        names.extend(self.objects.entries(kind).keys().cloned());
        names.into_iter().filter(|name| self.difference(kind, id, name).is_some()).collect()
    }

    fn send_difference(&mut self, kind: ApiKind, id: &SidecarId, name: &Arc<str>, effects: &mut Effects) {
        let Some((change, version)) = self.difference(kind, id, name) else {
            return;
        };
        if change != Change::Deleted && self.must_not_reload(id) {
            self.deferred.insert(id.clone());
            // When its stream ends, a sidecar is assumed to have received all objects whose copies are unknown.
            if let Some(sidecar) = self.sidecars.get_mut(id).filter(|it| it.copy_of(kind, name) == SidecarCopy::Unknown)
            {
                sidecar.doubt(kind, name);
            }
            return;
        }
        let Some(sidecar) = self.sidecars.get_mut(id).filter(|sidecar| sidecar.has_stream(kind)) else {
            return;
        };
        for stream in sidecar.streams(kind) {
            effects.events.push((stream, Event { change, version: Arc::clone(&version), at: effects.now }));
        }
        sidecar.push(kind, name, change, version);
    }

    /// The event that brings the sidecar up to date on one object of a remembered kind. `None` if it needs none, or if
    /// none can safely be sent.
    pub(super) fn difference(&self, kind: ApiKind, id: &SidecarId, name: &str) -> Option<(Change, Arc<ObjectVersion>)> {
        if kind == ApiKind::Configuration && self.configuration_of(id) != Some(name) {
            return None;
        }
        let entry = self.objects.entries(kind).get(name);
        let in_scope = entry.filter(|entry| entry.is_for(&id.app_id));
        let copy = self.sidecars.get(id)?.copy_of(kind, name);
        let Some(entry) = in_scope else {
            return match copy {
                SidecarCopy::Version(old) | SidecarCopy::Uncertain(old) => Some((Change::Deleted, old)),
                SidecarCopy::Doubted => Some((Change::Deleted, self.ledger.nameplate(kind, name)?)),
                SidecarCopy::Absent | SidecarCopy::Unknown => None,
            };
        };
        // While the object's references to Secrets are not all resolved, a sidecar keeps the version that it has.
        let State::Whole(whole) = &entry.state else {
            return None;
        };
        let change = match copy {
            SidecarCopy::Version(old) if old.object.has_same_spec(&whole.object) => return None,
            SidecarCopy::Version(_) | SidecarCopy::Uncertain(_) => Change::Updated,
            // An unreadable object is not repeated, because replicas serve different forms of it: the last good one, or
            // one without the unreadable fields.
            SidecarCopy::Unknown | SidecarCopy::Doubted if entry.is_unreadable() => return None,
            SidecarCopy::Unknown if !whole.object.is_repeatable => return None,
            SidecarCopy::Absent | SidecarCopy::Unknown | SidecarCopy::Doubted => Change::Created,
        };
        Some((change, Arc::clone(whole)))
    }
}

impl Transition {
    /// The version that the app's sidecars may have had before this transition.
    fn had_by(&self, app: &AppId) -> Option<&Arc<ObjectVersion>> {
        self.old.iter().chain(&self.listed).find(|version| version.scopes.include(app))
    }

    /// The event for an app, if it needs one. The type depends on whether the app was in scope before, and whether it
    /// is now.
    pub(super) fn for_app(&self, app: &AppId) -> Option<(Change, &Arc<ObjectVersion>)> {
        let old = self.had_by(app);
        let new = self.new.as_ref().filter(|version| version.scopes.include(app));
        match (old, new) {
            (None, None) => None,
            (None, Some(new)) => Some((Change::Created, new)),
            (Some(old), None) => Some((Change::Deleted, old)),
            (Some(_), Some(_)) if self.withdraws_only => None,
            (Some(_), Some(new)) => Some((Change::Updated, new)),
        }
    }
}
