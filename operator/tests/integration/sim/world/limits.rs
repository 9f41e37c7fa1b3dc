//! The known limits: reloads that no operator can avoid. No missed change is excused.
//!
//! An operator knows the objects of a sidecar only from the lists that it returned at the sidecar's start and from its
//! own streams. So only these cases are allowed:
//!
//! - A sidecar of 1.18 reloads for an HTTPEndpoint with references that it has already, if the endpoint has changed
//!   since the oldest pod of its app was created, and the operator has not listed it at the sidecar's last start.
//! - A sidecar that returns from another operator may receive objects again that it has from there. The operator that
//!   listed an object at the sidecar's start never repeats it, even if the connection broke.
//! - A sidecar up to 1.17 may receive an object both in a list and as an event.
//! - An MCP server changes if its unreadable field is omitted or becomes readable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use operator::core::api_kind::ApiKind;
use operator::core::distribution::sidecars::FORGOTTEN_AFTER;
use serde_json::Value;

use super::{EndedConnection, World};
use crate::sim::daprd::{Answer, Because, Call, Harm};
use crate::sim::truth::Id;

/// An operator that remembers the sidecar.
#[derive(Debug, Default)]
struct Contact {
    life: u32,
    /// When the sidecar first called this operator, or when its last stream there ended.
    since: Duration,
    /// Kinds that this operator listed at the sidecar's last start.
    listed: BTreeSet<ApiKind>,
    /// Kinds that another operator listed at the sidecar's last start.
    listed_elsewhere: BTreeSet<ApiKind>,
    /// Whether the sidecar requested its Configuration from this operator.
    was_asked: bool,
}

#[derive(Debug, Default)]
pub struct Limits {
    contacts: BTreeMap<usize, Contact>,
    /// Allowed harms in addition to one for each change.
    pub extra: BTreeMap<Id, u32>,
    /// Objects that the sidecar has without their unreadable field, with the version.
    reduced: BTreeMap<Id, u64>,
}

impl Limits {
    pub fn has_been_elsewhere(&self, operator: usize) -> bool {
        self.contacts.keys().any(|other| *other != operator)
    }

    /// Allows the harm if the operator may have repeated an object that the sidecar has from another one. Returns
    /// whether it is allowed. `resolves_it` says that the sidecar takes any repetition of the object for a change.
    pub fn excuse(&mut self, id: &Id, harm: &Harm, operator: Option<usize>, resolves_it: bool) -> bool {
        let contact = operator.and_then(|operator| self.contacts.get(&operator));
        let is_excused = matches!(harm, Harm::Reload { because: Because::Differs, .. })
            && contact.is_some_and(|contact| {
                contact.listed_elsewhere.contains(&id.1) || resolves_it && !contact.listed.contains(&id.1)
            });
        if is_excused {
            *self.extra.entry(id.clone()).or_default() += 1;
        }
        is_excused
    }

    /// The sidecar received an event of this object.
    pub fn note_event(&mut self, id: &Id, is_deleted: bool) {
        if is_deleted {
            self.reduced.remove(id);
        }
    }

    /// The operator listed `kind` at a start of the sidecar.
    fn note_list(&mut self, operator: usize, kind: ApiKind) {
        for (at, contact) in &mut self.contacts {
            if *at == operator {
                contact.listed_elsewhere.remove(&kind);
                contact.listed.insert(kind);
            } else {
                contact.listed.remove(&kind);
                contact.listed_elsewhere.insert(kind);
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
}

fn version(json: &str) -> u64 {
    let object: Value = serde_json::from_str(json).unwrap();
    object["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
}
