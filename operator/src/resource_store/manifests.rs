//! Holds the inputs of reviews, and schedules them. A *review* is the leader's check of all Dapr resources in a
//! namespace, from which their status follows.
//!
//! The inputs are each resource's manifest, which is its JSON as written, and the apps that have a Service. One lock
//! guards all of it. That lock is never held across an await, or together with the lock of an index.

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

/// Delay from a change to the review, so that objects which are applied together are reviewed together.
const SETTLE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Manifests(Mutex<State>);

#[derive(Default)]
struct State {
    namespaces: BTreeMap<Namespace, Contents>,
    /// The IDs of the apps that have a Service, by namespace.
    services: BTreeMap<Namespace, BTreeSet<String>>,
    /// The namespaces whose Services have been listed. An entry `None` stands for the whole cluster.
    services_listed: BTreeSet<Option<Namespace>>,
}

#[derive(Default)]
struct Contents {
    manifests: BTreeMap<Name, Arc<Manifest>>,
    /// The statuses that the operator has written since the last review. When the watch reports such a write, that
    /// causes no new review.
    written: BTreeMap<Name, Digest>,
    /// When the next review is due; `None` if none is needed.
    due: Option<Instant>,
    /// The end of the pause after the last review.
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

/// Whether `scope` covers `namespace`. The scope `None` covers all namespaces.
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

    /// Replaces the manifests of a kind by the result of a list. `scope` is the listed namespace, or `None` for the
    /// whole cluster.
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

    /// Records that an app has a Service. `app` holds the app's namespace, and its app id as the name.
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

    /// The IDs of the namespace's apps that have a Service. `None` until its Services are listed.
    pub fn apps_with_service(&self, namespace: &Namespace) -> Option<BTreeSet<String>> {
        let state = self.0.lock();
        let is_listed = state.services_listed.iter().any(|scope| is_in(scope.as_ref(), namespace));
        is_listed.then(|| state.services.get(namespace).cloned().unwrap_or_default())
    }

    /// Schedules a review of the namespace, because something that the status of its resources depends on has changed.
    pub fn changed(&self, namespace: &Namespace) {
        self.0.lock().changed(namespace);
    }

    pub fn all_changed(&self) {
        self.0.lock().namespaces.values_mut().for_each(Contents::changed);
    }

    /// The namespaces whose review is due, the longest overdue first.
    pub fn due(&self) -> Vec<Namespace> {
        let (state, now) = (self.0.lock(), Instant::now());
        let due = state.namespaces.iter().filter_map(|(name, it)| Some((it.due.filter(|at| *at <= now)?, name)));
        due.collect::<BTreeSet<_>>().into_iter().map(|(_, name)| name.clone()).collect()
    }

    /// Starts a review, and returns the namespace's manifests. Any change from now on schedules another review.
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

    /// Ends a review. The next one waits at least for `pause`. If `again` is given, a review is scheduled after that
    /// time even without a change.
    pub fn end_review(&self, namespace: &Namespace, pause: Duration, again: Option<Duration>) {
        if let Some(contents) = self.0.lock().namespaces.get_mut(namespace) {
            let now = Instant::now();
            contents.not_before = Some(now + pause);
            for at in contents.due.take().into_iter().chain(again.map(|again| now + again)) {
                contents.review_at(at);
            }
        }
    }

    /// Must be called before the status with this `digest` is written. Returns whether the resource still exists and
    /// has another status. If so, remembers the write, so that its echo on the watch causes no review.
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
