//! The manifests of all resources, the apps that have a Service, and when each namespace has to be reviewed.
//!
//! One lock guards them. It is never held across an await, or together with that of an index.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use identity::Namespace;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::core::api_kind::ApiKind;
use crate::core::encoding::object::ObjectKey;
use crate::core::reporting::condition::Digest;
use crate::core::reporting::manifest::Manifest;
use crate::core::reporting::review::Name;

/// Time from a change to the review, in which the objects that are applied with it arrive.
const SETTLE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Manifests(Mutex<State>);

#[derive(Default)]
struct State {
    namespaces: BTreeMap<Namespace, Contents>,
    /// IDs of apps, by their namespace.
    services: BTreeMap<Namespace, BTreeSet<String>>,
    /// The namespaces whose Services were listed; `None` for all.
    services_listed: BTreeSet<Option<Namespace>>,
}

#[derive(Default)]
struct Contents {
    manifests: BTreeMap<Name, Arc<Manifest>>,
    /// Statuses that were written since the last review. Their arrival on the watch causes no review.
    written: BTreeMap<Name, Digest>,
    due: Option<Instant>,
    not_before: Option<Instant>,
}

impl Contents {
    fn review_at(&mut self, at: Instant) {
        let at = self.not_before.map_or(at, |earliest| at.max(earliest));
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    fn changed(&mut self) {
        self.review_at(Instant::now() + SETTLE);
    }

    fn apply(&mut self, name: Name, new: Manifest) {
        let written = self.written.remove(&name);
        let is_known = |old: &Arc<Manifest>| {
            old.has_same_content(&new) && new.status_digest() == written.unwrap_or(old.status_digest())
        };
        if !self.manifests.get(&name).is_some_and(is_known) {
            self.changed();
        }
        self.manifests.insert(name, Arc::new(new));
    }
}

impl State {
    fn changed(&mut self, namespace: &Namespace) {
        if let Some(contents) = self.namespaces.get_mut(namespace) {
            contents.changed();
        }
    }
}

/// `scope`: `None` for all namespaces.
fn is_in(scope: Option<&Namespace>, namespace: &Namespace) -> bool {
    scope.is_none_or(|scope| scope == namespace)
}

impl Manifests {
    pub fn apply(&self, kind: ApiKind, key: ObjectKey, manifest: Manifest) {
        self.0.lock().namespaces.entry(key.namespace).or_default().apply((kind, key.name.into()), manifest);
    }

    pub fn get(&self, kind: ApiKind, key: &ObjectKey) -> Option<Arc<Manifest>> {
        self.0.lock().namespaces.get(&key.namespace)?.manifests.get(&(kind, key.name.as_str().into())).cloned()
    }

    pub fn delete(&self, kind: ApiKind, key: &ObjectKey) {
        if let Some(contents) = self.0.lock().namespaces.get_mut(&key.namespace) {
            contents.manifests.remove(&(kind, key.name.as_str().into()));
            contents.changed();
        }
    }

    /// Replaces the manifests of a kind by the result of a list. `scope`: `None` for all namespaces.
    pub fn reset(&self, scope: Option<&Namespace>, kind: ApiKind, listed: Vec<(ObjectKey, Manifest)>) {
        let mut state = self.0.lock();
        for (_, contents) in state.namespaces.iter_mut().filter(|(namespace, _)| is_in(scope, namespace)) {
            contents.manifests.retain(|(of_kind, _), _| *of_kind != kind);
            contents.changed();
        }
        for (key, manifest) in listed {
            state.namespaces.entry(key.namespace).or_default().apply((kind, key.name.into()), manifest);
        }
    }

    /// `app`: the namespace and ID of an app that has a Service.
    pub fn apply_service(&self, app: ObjectKey) {
        let mut state = self.0.lock();
        if state.services.entry(app.namespace.clone()).or_default().insert(app.name) {
            state.changed(&app.namespace);
        }
    }

    pub fn delete_service(&self, app: &ObjectKey) {
        let mut state = self.0.lock();
        if state.services.get_mut(&app.namespace).is_some_and(|apps| apps.remove(&app.name) && apps.is_empty()) {
            state.services.remove(&app.namespace);
        }
        state.changed(&app.namespace);
    }

    pub fn reset_services(&self, scope: Option<&Namespace>, apps: Vec<ObjectKey>) {
        let mut state = self.0.lock();
        state.services.retain(|namespace, _| !is_in(scope, namespace));
        for app in apps {
            state.services.entry(app.namespace).or_default().insert(app.name);
        }
        state.services_listed.insert(scope.cloned());
        state.namespaces.iter_mut().filter(|(namespace, _)| is_in(scope, namespace)).for_each(|(_, it)| it.changed());
    }

    /// `None` until the Services of the namespace are listed.
    pub fn apps_with_service(&self, namespace: &Namespace) -> Option<BTreeSet<String>> {
        let state = self.0.lock();
        let is_listed = state.services_listed.iter().any(|scope| is_in(scope.as_ref(), namespace));
        is_listed.then(|| state.services.get(namespace).cloned().unwrap_or_default())
    }

    /// Something that the status of its resources depends on has changed.
    pub fn changed(&self, namespace: &Namespace) {
        self.0.lock().changed(namespace);
    }

    pub fn all_changed(&self) {
        self.0.lock().namespaces.values_mut().for_each(Contents::changed);
    }

    /// The namespaces to review, the one that has waited longest first.
    pub fn due(&self) -> Vec<Namespace> {
        let (state, now) = (self.0.lock(), Instant::now());
        let due = state.namespaces.iter().filter_map(|(name, it)| Some((it.due.filter(|at| *at <= now)?, name)));
        due.collect::<BTreeSet<_>>().into_iter().map(|(_, name)| name.clone()).collect()
    }

    /// Returns the manifests for a review. Changes from now on cause another one.
    pub fn begin_review(&self, namespace: &Namespace) -> Vec<(Name, Arc<Manifest>)> {
        let mut state = self.0.lock();
        let Some(contents) = state.namespaces.get_mut(namespace) else {
            return Vec::new();
        };
        (contents.due, contents.written) = (None, BTreeMap::new());
        let manifests: Vec<_> = contents.manifests.iter().map(|(name, it)| (name.clone(), Arc::clone(it))).collect();
        if manifests.is_empty() {
            state.namespaces.remove(namespace);
        }
        manifests
    }

    /// The next review is after `pause` at the earliest, and after `again` at the latest.
    pub fn end_review(&self, namespace: &Namespace, pause: Duration, again: Option<Duration>) {
        if let Some(contents) = self.0.lock().namespaces.get_mut(namespace) {
            let now = Instant::now();
            contents.not_before = Some(now + pause);
            for at in contents.due.take().into_iter().chain(again.map(|again| now + again)) {
                contents.review_at(at);
            }
        }
    }

    /// To be called before a status is written. Returns whether that is still necessary.
    pub fn begin_write(&self, namespace: &Namespace, name: &Name, digest: Digest) -> bool {
        let mut state = self.0.lock();
        let Some(contents) = state.namespaces.get_mut(namespace) else {
            return false;
        };
        let is_necessary = contents.manifests.get(name).is_some_and(|manifest| manifest.status_digest() != digest);
        if is_necessary {
            contents.written.insert(name.clone(), digest);
        }
        is_necessary
    }
}
