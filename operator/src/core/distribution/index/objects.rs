//! The Dapr resources of one namespace, with the values of the Secrets to which they refer.
//!
//! To *render* an object is to fill those values into its JSON. Each update returns an [`ObjectChange`], from which the
//! index derives the events for sidecars.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::effects::Effects;
use crate::core::Uptime;
use crate::core::api_kind::ApiKind;
use crate::core::distribution::entry::{Entry, Reading, State, Transition};
use crate::core::distribution::object_version::ObjectVersion;
use crate::core::distribution::old_versions::Memory;
use crate::core::distribution::revision::Revision;
use crate::core::distribution::secret_index::{Referrer, SecretIndex, SecretState};
use crate::core::encoding::object::ObjectKey;
use crate::core::reporting::object_problem::{ObjectProblem, ProblemReport};

/// An object as stored by the API server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    pub key: ObjectKey,
    pub uid: String,
    /// The object's `resourceVersion`. It is empty only in tests.
    pub resource_version: String,
    pub reading: Reading,
}

/// A change of an object that sidecars may have to receive.
#[derive(Debug)]
pub struct ObjectChange {
    pub name: Arc<str>,
    pub transition: Option<Transition>,
    /// The version that this process had announced before the change.
    pub before: Option<Arc<ObjectVersion>>,
    /// The revision before the change.
    pub revision: Revision,
    /// Whether the object has just become fully resolved, or was deleted. The index can then forget which sidecars
    /// started with an unresolved version of it.
    pub ends_unresolved: bool,
    /// Whether the previously stored version of the object was unreadable.
    pub was_unreadable: bool,
}

#[derive(Debug, Default)]
struct KindObjects {
    /// Whether the initial list of this kind has arrived from the API server.
    is_synced: bool,
    entries: BTreeMap<Arc<str>, Entry>,
    /// Objects of which only the name can be read, with the reason.
    unreadable: BTreeMap<String, Arc<str>>,
}

#[derive(Debug)]
pub struct Objects {
    /// The objects of each kind, in the order of [`ApiKind::ALL`].
    kinds: [KindObjects; ApiKind::ALL.len()],
    secrets: SecretIndex,
    memory: Memory,
}

impl Objects {
    /// Creates an empty collection. `synced` says for each kind, in the order of [`ApiKind::ALL`], whether its initial
    /// list has already arrived, and so had no objects in this namespace.
    pub fn new(synced: [bool; ApiKind::ALL.len()]) -> Self {
        let kinds = synced.map(|is_synced| KindObjects { is_synced, ..KindObjects::default() });
        Self { kinds, secrets: SecretIndex::default(), memory: Memory::default() }
    }

    pub fn entries(&self, kind: ApiKind) -> &BTreeMap<Arc<str>, Entry> {
        &self.kinds[kind.index()].entries
    }

    /// Whether the API server has the object, be it readable or not.
    pub fn exists(&self, kind: ApiKind, name: &str) -> bool {
        self.entries(kind).contains_key(name) || self.kinds[kind.index()].unreadable.contains_key(name)
    }

    pub fn is_synced(&self, kind: ApiKind) -> bool {
        self.kinds[kind.index()].is_synced
    }

    /// Records that a list of `kind` has arrived from the API server. Returns whether it was the first.
    pub fn mark_synced(&mut self, kind: ApiKind) -> bool {
        !std::mem::replace(&mut self.kinds[kind.index()].is_synced, true)
    }

    pub fn is_empty(&self) -> bool {
        self.kinds.iter().all(|objects| objects.entries.is_empty() && objects.unreadable.is_empty())
    }

    /// Number of stored objects that cannot be read.
    pub fn unreadable(&self, kind: ApiKind) -> usize {
        let objects = &self.kinds[kind.index()];
        objects.unreadable.len() + objects.entries.values().filter(|entry| entry.is_unreadable()).count()
    }

    pub fn problem(&self, kind: ApiKind, name: &str) -> Option<ObjectProblem> {
        let objects = &self.kinds[kind.index()];
        let unreadable = || objects.unreadable.get(name).cloned().map(ObjectProblem::Unreadable);
        objects.entries.get(name).map_or_else(unreadable, Entry::problem)
    }

    /// Names of the known objects that are missing from a new list, and so were deleted.
    pub fn unlisted(&self, kind: ApiKind, listed: &[Stored]) -> Vec<String> {
        let objects = &self.kinds[kind.index()];
        let present: BTreeSet<&str> = listed.iter().map(|stored| stored.key.name.as_str()).collect();
        let known = objects.entries.keys().map(|name| &**name).chain(objects.unreadable.keys().map(String::as_str));
        known.filter(|name| !present.contains(name)).map(ToOwned::to_owned).collect()
    }

    /// The counter of the memory of all versions in the namespace, including those that only connections still hold.
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Bytes of memory used by superseded versions, which only queues, connections and records of sidecars still hold.
    pub fn old_versions(&self) -> usize {
        let entries = self.kinds.iter().flat_map(|objects| objects.entries.values());
        self.memory.used().saturating_sub(entries.map(Entry::size).sum())
    }

    pub fn refers_to_secret(&self, secret: &str) -> bool {
        self.secrets.is_referenced(secret)
    }

    /// Stores the result of fetching a Secret. Returns the objects that may have to be rendered again.
    pub fn observe_secret(&mut self, secret: &str, observed: SecretState) -> Vec<Referrer> {
        self.secrets.observe(secret, observed)
    }

    /// Adds or updates an object. If the new version of a known object is unreadable, the previous one stays in use.
    /// Returns `None` if this `resourceVersion` is already known, or if nothing of a new object can be read.
    pub fn set(&mut self, kind: ApiKind, stored: Stored, effects: &mut Effects) -> Option<ObjectChange> {
        let Stored { key, uid, resource_version, reading: Reading { object, unreadable } } = stored;
        let objects = &mut self.kinds[kind.index()];
        let known = objects.entries.get_mut(key.name.as_str());
        let was_unreadable = known.as_ref().is_some_and(|entry| entry.is_unreadable());
        if known.as_ref().is_some_and(|entry| entry.resource_version == resource_version)
            && !resource_version.is_empty()
        {
            return None;
        }
        match (known, object, unreadable) {
            (Some(entry), _, Some(reason)) => entry.set_unreadable(&resource_version, reason),
            (Some(entry), Some(object), None) => entry.replace(object),
            (None, Some(object), unreadable) => {
                objects.unreadable.remove(&key.name);
                let entry = Entry::new(object, unreadable, !objects.is_synced, &self.memory);
                objects.entries.insert(key.name.as_str().into(), entry);
            }
            (None, None, Some(reason)) => {
                if objects.unreadable.insert(key.name.clone(), Arc::clone(&reason)).as_ref() != Some(&reason) {
                    let problem = Some(ObjectProblem::Unreadable(reason));
                    effects.reports.push(ProblemReport { kind, key, uid, problem });
                }
                return None;
            }
            (_, None, None) => return None,
        }
        self.update_references(kind, &key.name, effects);
        self.render(kind, &key.name, effects).map(|change| ObjectChange { was_unreadable, ..change })
    }

    pub fn remove(&mut self, kind: ApiKind, name: &str, effects: &mut Effects) -> Option<ObjectChange> {
        let objects = &mut self.kinds[kind.index()];
        objects.unreadable.remove(name);
        let (name, entry) = objects.entries.remove_entry(name)?;
        let referrer: Referrer = (kind, Arc::clone(&name));
        for (secret, _) in entry.object.template.references() {
            self.release(&referrer, secret, effects);
        }
        // List calls may be blocked on a Secret of this object, and can now be answered.
        if entry.state == State::Waiting {
            effects.wakes.insert(kind);
        }
        let (before, revision) = (entry.announced_version().cloned(), entry.revision.clone());
        let transition = Some(entry.delete());
        Some(ObjectChange { name, transition, before, revision, ends_unresolved: true, was_unreadable: false })
    }

    /// Registers the Secrets that the object now refers to, and releases those that it no longer does.
    fn update_references(&mut self, kind: ApiKind, name: &str, effects: &mut Effects) {
        let Some((name, entry)) = self.kinds[kind.index()].entries.get_key_value(name) else {
            return;
        };
        let referrer: Referrer = (kind, Arc::clone(name));
        let mut references: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for (secret, key) in entry.object.template.references() {
            references.entry(secret).or_default().insert(key.to_owned());
        }
        let unused: Vec<String> = self
            .secrets
            .names_of(&referrer)
            .filter(|name| !references.contains_key(name))
            .map(ToOwned::to_owned)
            .collect();
        for (secret, keys) in references {
            if self.secrets.refer(&referrer, secret, keys) {
                effects.released.remove(secret);
                effects.wanted.insert(secret.to_owned());
            }
        }
        for secret in unused {
            self.release(&referrer, &secret, effects);
        }
    }

    fn release(&mut self, referrer: &Referrer, secret: &str, effects: &mut Effects) {
        if self.secrets.release(referrer, secret) {
            effects.wanted.remove(secret);
            effects.released.insert(secret.to_owned());
        }
    }

    /// Renders an object with the current values of its Secrets.
    pub fn render(&mut self, kind: ApiKind, name: &str, effects: &mut Effects) -> Option<ObjectChange> {
        let secrets = &self.secrets;
        let (name, entry) = get_entry(&mut self.kinds[kind.index()].entries, name)?;
        let (was_waiting, was_complete) = (entry.state == State::Waiting, entry.is_complete());
        let (before, revision) = (entry.announced_version().cloned(), entry.revision.clone());
        let rendered = entry.object.template.render(|secret, key| secrets.look_up(secret, key));
        let transition = entry.set_rendered(kind, rendered);
        if kind != ApiKind::Component || entry.is_complete() {
            let referrer = (kind, Arc::clone(&name));
            let versions = secrets.versions_of(&referrer).filter(|_| kind == ApiKind::Component);
            entry.revision = Revision::new(&entry.object.uid, entry.object.generation, versions);
        }
        if transition.as_ref().is_some_and(|transition| !transition.withdraws_only) {
            entry.changed_at = effects.now;
        }
        if was_waiting && entry.state != State::Waiting {
            effects.wakes.insert(kind);
        }
        effects.reports.extend(entry.report(kind, effects.now));
        let ends_unresolved = !was_complete && entry.is_complete();
        Some(ObjectChange { name, transition, before, revision, ends_unresolved, was_unreadable: false })
    }

    /// Records that the object's current version has been published to the streams just now.
    pub fn mark_changed(&mut self, kind: ApiKind, name: &str, now: Uptime) {
        if let Some(entry) = self.kinds[kind.index()].entries.get_mut(name) {
            entry.changed_at = now;
        }
    }
}

fn get_entry<'a>(entries: &'a mut BTreeMap<Arc<str>, Entry>, name: &str) -> Option<(Arc<str>, &'a mut Entry)> {
    let name = Arc::clone(entries.get_key_value(name)?.0);
    let entry = entries.get_mut(&name)?;
    Some((name, entry))
}
