//! The known limits: harms and missed changes that no operator can avoid.
//!
//! An operator knows the objects of a sidecar only from the lists that it returned at the sidecar's start and from its
//! own streams. So only these cases are allowed:
//!
//! - An operator that does not know a sidecar sends it no object with references again. The sidecar keeps its version
//!   until the object changes.
//! - A sidecar that returns from another operator may receive objects again that it has from there, or may miss a
//!   change that was reverted. The operator that listed an object at the sidecar's start never repeats it, even if the
//!   connection broke.
//! - A sidecar up to 1.17 may receive an object both in a list and as an event.
//! - An MCP server changes if its unreadable field is omitted or becomes readable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use operator::core::api_kind::{ApiKind, Served as _};
use operator::core::distribution::sidecars::FORGOTTEN_AFTER;
use serde_json::Value;

use super::{EndedConnection, World, checks};
use crate::sim::daprd::{Answer, Because, Call, Harm};
use crate::sim::truth::Id;

/// An operator that remembers the sidecar.
#[derive(Debug, Default)]
struct Contact {
    life: u32,
    /// When the sidecar first called this operator, or when its last stream there ended.
    since: Duration,
    /// Kinds of which the operator knows the sidecar's objects.
    knows: BTreeSet<ApiKind>,
    /// Kinds of which another operator has sent objects since.
    outdated: BTreeSet<ApiKind>,
    /// Kinds that another operator listed at the sidecar's last start.
    listed_elsewhere: BTreeSet<ApiKind>,
    /// Whether the sidecar requested its Configuration from this operator.
    was_asked: bool,
}

#[derive(Debug, Default)]
pub struct Limits {
    contacts: BTreeMap<usize, Contact>,
    /// Kinds whose streams the current operator has opened, with all changes that it knows.
    caught_up: BTreeSet<ApiKind>,
    /// Objects that the sidecar receives only after their next change.
    pub missed: BTreeSet<Id>,
    /// Allowed harms in addition to one for each change.
    pub extra: BTreeMap<Id, u32>,
    /// Objects that the sidecar has without their unreadable field, with the version.
    reduced: BTreeMap<Id, u64>,
}

impl Limits {
    pub fn has_been_elsewhere(&self, operator: usize) -> bool {
        self.contacts.keys().any(|other| *other != operator)
    }

    pub fn connect(&mut self) {
        self.caught_up.clear();
    }

    /// Allows the harm if the operator may have repeated an object that the sidecar has from another one. Returns
    /// whether it is allowed.
    pub fn excuse(&mut self, id: &Id, harm: &Harm, operator: Option<usize>) -> bool {
        let contact = operator.and_then(|operator| self.contacts.get(&operator));
        let is_excused = matches!(harm, Harm::Reload { because: Because::Differs, .. })
            && contact.is_some_and(|contact| contact.listed_elsewhere.contains(&id.1));
        if is_excused {
            *self.extra.entry(id.clone()).or_default() += 1;
        }
        is_excused
    }

    /// The sidecar received an event of this object.
    pub fn note_event(&mut self, id: &Id, is_deleted: bool) {
        self.missed.remove(id);
        if is_deleted {
            self.reduced.remove(id);
        }
    }

    /// The operator listed `kind` at a start of the sidecar.
    fn note_list(&mut self, operator: usize, kind: ApiKind) {
        for (at, contact) in &mut self.contacts {
            if *at == operator {
                contact.listed_elsewhere.remove(&kind);
            } else {
                contact.listed_elsewhere.insert(kind);
            }
        }
        self.learn(operator, kind);
    }

    /// From now on, only this operator knows the sidecar's objects of `kind`.
    fn learn(&mut self, operator: usize, kind: ApiKind) {
        for (at, contact) in &mut self.contacts {
            if *at == operator {
                contact.knows.insert(kind);
                contact.outdated.remove(&kind);
            } else {
                contact.outdated.insert(kind);
            }
        }
    }
}

impl World {
    /// The sidecar calls an operator.
    pub(super) fn note_call(&mut self, at: usize, operator: usize) {
        let (now, life) = (self.now, self.operators[operator].life);
        let has_streams = self.has_streams(at, operator);
        let contact = self.sidecars[at].limits.contacts.entry(operator).or_default();
        let is_forgotten = !has_streams && now.saturating_sub(contact.since) >= FORGOTTEN_AFTER;
        if is_forgotten || contact.life != life || contact.since.is_zero() {
            *contact = Contact { life, since: now, ..Contact::default() };
        }
    }

    fn has_streams(&self, at: usize, operator: usize) -> bool {
        let sidecar = &self.sidecars[at];
        let is_here = sidecar.connection.is_some_and(|connection| connection.operator == operator);
        is_here && !sidecar.streams.is_empty()
            || sidecar.half_open.iter().any(|ended| ended.operator == operator && !ended.streams.is_empty())
    }

    /// A connection of the sidecar ended, with its streams.
    pub(super) fn note_idle(&mut self, at: usize, ended: &EndedConnection) {
        let (now, has_streams) = (self.now, ended.streams.is_empty() || self.has_streams(at, ended.operator));
        if let Some(contact) = self.sidecars[at].limits.contacts.get_mut(&ended.operator).filter(|_| !has_streams) {
            contact.since = now;
        }
    }

    /// A starting sidecar may get an older version of an object. The later changes then follow as events.
    pub(super) fn note_given(&mut self, at: usize, operator: usize, call: &Call, answer: &Answer) {
        let (given, kind) = match (answer, call) {
            (Answer::Object(json), _) => (std::slice::from_ref(json), ApiKind::Configuration),
            (Answer::Objects(objects), Call::List(kind)) => (objects.as_slice(), *kind),
            _ => return,
        };
        for json in given {
            self.note_form(at, json, false);
        }
        let sidecar = &mut self.sidecars[at];
        sidecar.limits.note_list(operator, kind);
        if let Some(contact) = sidecar.limits.contacts.get_mut(&operator) {
            contact.was_asked |= kind == ApiKind::Configuration;
        }
        sidecar.limits.missed.retain(|id| id.1 != kind);
        // Up to 1.17, the streams open before the lists.
        for event in sidecar.streams.get(&kind).iter().flat_map(|open| open.queued.iter().chain(&open.sent)) {
            let id = (sidecar.namespace.clone(), kind, event.version.name().to_owned());
            *sidecar.limits.extra.entry(id).or_default() += 1;
        }
        let of_app = |changes: Option<&BTreeMap<&str, u32>>| {
            changes.and_then(|changes| changes.get(sidecar.app)).copied().unwrap_or_default()
        };
        for (id, born) in sidecar.born.iter_mut().filter(|(id, _)| id.1 == kind) {
            *born = of_app(self.operators[operator].seen.get(id)).min(*born);
        }
        for json in given {
            let written = &self.truth.versions[&version(json)];
            if let Some(born) = sidecar.born.get_mut(&written.id) {
                *born = of_app(Some(&written.changes)).min(*born);
            }
        }
    }

    /// Whether the operator knows the sidecar's Configuration: from a request of the sidecar, or because all pods of
    /// the app name the same one.
    pub(super) fn is_assigned(&self, at: usize) -> bool {
        let sidecar = &self.sidecars[at];
        let contact = sidecar.connection.and_then(|connection| sidecar.limits.contacts.get(&connection.operator));
        let mut replicas =
            self.sidecars.iter().filter(|other| (&other.namespace, other.app) == (&sidecar.namespace, sidecar.app));
        contact.is_some_and(|contact| contact.was_asked)
            || replicas.all(|other| other.configuration == sidecar.configuration)
    }

    /// The sidecar receives a version of an object, which may lack an unreadable field.
    pub(super) fn note_form(&mut self, at: usize, json: &str, is_running: bool) {
        let version = version(json);
        let written = &self.truth.versions[&version];
        let (id, limits) = (&written.id, &mut self.sidecars[at].limits);
        let had =
            if written.is_unreadable { limits.reduced.insert(id.clone(), version) } else { limits.reduced.remove(id) };
        let is_mended = had.is_some_and(|had| had < version) && !written.is_unreadable;
        let is_other_server = id.1 == ApiKind::McpServer && had.is_some() != written.is_unreadable;
        if is_running && (is_mended || is_other_server) {
            *limits.extra.entry(id.clone()).or_default() += 1;
        }
    }

    /// The operator has put all known changes into the new streams. Records the changes that the sidecar misses.
    pub(super) fn record_missed(&mut self, at: usize, operator: usize) {
        let sidecar = &self.sidecars[at];
        if sidecar.connection.is_none_or(|connection| connection.operator != operator) {
            return;
        }
        let kinds = ApiKind::ALL.into_iter().filter(|kind| kind.is_remembered());
        let kinds = kinds.filter(|kind| sidecar.streams.contains_key(kind));
        let kinds = kinds.filter(|kind| self.operators[operator].is_ready(*kind));
        for kind in kinds.filter(|kind| !sidecar.limits.caught_up.contains(kind)).collect::<Vec<_>>() {
            self.record_missed_of(at, operator, kind);
        }
    }

    fn record_missed_of(&mut self, at: usize, operator: usize, kind: ApiKind) {
        let sidecar = &self.sidecars[at];
        let has = checks::running(&sidecar.daprd, kind);
        let serves = self.operators[operator].serves.iter();
        let serves = serves.filter(|(id, object)| id.1 == kind && sidecar.is_to_have(id, object));
        let serves: BTreeMap<&str, _> = serves.map(|(id, object)| (id.2.as_str(), object)).collect();
        let contact = &sidecar.limits.contacts[&operator];
        let (is_known, is_outdated) = (contact.knows.contains(&kind), contact.outdated.contains(&kind));
        let queue = &sidecar.streams[&kind].queued;
        let mut missed = Vec::new();
        for name in has.keys().copied().chain(serves.keys().copied()).collect::<BTreeSet<&str>>() {
            let object = serves.get(name);
            let differs = has.get(name) != object.map(|object| checks::expected(object)).as_ref();
            let is_told = queue.iter().any(|event| event.version.name() == name);
            let is_repeatable = object.is_some_and(|object| !object.has_references() && !object.is_unreadable);
            if differs && !is_told && (is_outdated || !is_known && !is_repeatable) {
                missed.push(sidecar.id(kind, name));
            }
        }
        let limits = &mut self.sidecars[at].limits;
        limits.missed.extend(missed);
        limits.caught_up.insert(kind);
        limits.learn(operator, kind);
    }
}

fn version(json: &str) -> u64 {
    let object: Value = serde_json::from_str(json).unwrap();
    object["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
}
