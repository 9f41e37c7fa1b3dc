//! The replicas of the operator, each with its own state of watches and its own index.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use identity::Namespace;
use operator::core::api_kind::ApiKind;
use operator::core::distribution::index::{Effects, Index, Stored as Read, Synced};
use operator::core::distribution::ledger::Ledger;
use operator::core::distribution::secret_fetches::{ANSWER_TIMEOUT, Action, Answer, Event, SecretFetches};
use operator::core::distribution::secret_index::SecretState;
use operator::core::encoding::object::{self, ObjectKey};
use serde_json::Value;

use super::{Fault, NAMESPACES, OPERATORS, Sidecar, World, namespace};
use crate::sim::truth::{Changes, Id, Stored};

/// A watch event: an object was stored or deleted (`None`).
#[derive(Debug, Clone)]
pub struct Watched {
    id: Id,
    object: Option<Stored>,
    /// The changes of it so far, as in [`crate::sim::truth::Truth::changes`].
    changes: Changes,
}

#[derive(Default)]
pub struct Operator {
    indexes: BTreeMap<Namespace, Index>,
    pub synced: Synced,
    watches: BTreeMap<ApiKind, VecDeque<Watched>>,
    /// Changes that the watches have reported. Starting sidecars get the objects with these changes.
    pub seen: BTreeMap<Id, Changes>,
    /// The served objects: the last readable version, or the first version without its unreadable field.
    pub serves: BTreeMap<Id, Stored>,
    /// Secrets that the index has requested or released, but that were not passed to `fetches` yet.
    wanted: BTreeSet<ObjectKey>,
    released: BTreeSet<ObjectKey>,
    fetches: SecretFetches,
    /// Unanswered requests for Secrets.
    open: BTreeMap<u64, ObjectKey>,
    /// Clock of `fetches`. It advances only when answers are late.
    fetch_time: Duration,
    /// The ledgers as it has last read them.
    ledgers: BTreeMap<String, String>,
    /// Whether the operator's next write of the ledgers waits until it reads them again. A restart loses that write.
    delays_ledgers: bool,
    /// Whether there were ledgers at its start.
    is_continued: bool,
    /// Number of restarts.
    pub life: u32,
}

impl Operator {
    pub fn new(life: u32, fault: Fault) -> Self {
        Self { life, is_continued: fault != Fault::KeepsNoLedger, ..Self::default() }
    }

    pub fn index(&mut self, name: &str) -> &mut Index {
        let synced = self.synced;
        let ledger = Ledger::new(namespace(name), Duration::ZERO, self.is_continued);
        self.indexes.entry(namespace(name)).or_insert_with(|| Index::new(synced, ledger))
    }

    pub fn is_ready(&self, kind: ApiKind) -> bool {
        self.synced.kinds[kind.index()] && (kind != ApiKind::Configuration || self.synced.pods)
    }

    fn serve(&mut self, id: Id, object: Option<Stored>) {
        match object {
            None => drop(self.serves.remove(&id)),
            Some(object) if object.is_unreadable && self.serves.contains_key(&id) => {}
            Some(object) => drop(self.serves.insert(id, object)),
        }
    }
}

impl World {
    pub(super) fn input(&mut self, at: usize, name: &str, input: impl FnOnce(&mut Index, Duration) -> Effects) {
        let now = self.now;
        let operator = &mut self.operators[at];
        let effects = input(operator.index(name), now);
        let key = |secret| ObjectKey { namespace: namespace(name), name: secret };
        for secret in effects.released.into_iter().map(key) {
            operator.wanted.remove(&secret);
            operator.released.insert(secret);
        }
        for secret in effects.wanted.into_iter().map(key) {
            operator.released.remove(&secret);
            operator.wanted.insert(secret);
        }
        for (stream, event) in effects.events {
            let open = self.sidecars.iter_mut().flat_map(Sidecar::open_mut).find(|open| open.id == stream);
            if let Some(open) = open {
                open.queued.push_back(event);
            }
        }
        let writes = self.fault != Fault::KeepsNoLedger && !self.operators[at].delays_ledgers;
        if writes && self.operators[at].index(name).ledger().is_unsaved() {
            // The first write meets a conflict, so the operator reads the ConfigMap, and then writes again.
            let saved = self.ledgers.get(name).cloned().unwrap_or_default();
            if self.operators[at].ledgers.insert(name.to_owned(), saved.clone()).as_ref() == Some(&saved) {
                self.ledgers.insert(name.to_owned(), self.operators[at].index(name).ledger().save(now));
            } else {
                self.merge_ledger(at, name, &saved);
            }
        }
    }

    fn merge_ledger(&mut self, at: usize, name: &str, saved: &str) {
        self.input(at, name, |index, now| index.merge_ledger(saved, now));
    }

    pub fn delay_ledgers(&mut self, at: usize) {
        self.operators[at].delays_ledgers = true;
    }

    /// The operator's watch brings the ConfigMap with the ledgers, and a delayed write completes.
    pub fn read_ledgers(&mut self, at: usize) {
        self.operators[at].delays_ledgers = false;
        for name in NAMESPACES {
            let saved = self.ledgers.get(name).cloned().unwrap_or_default();
            self.operators[at].ledgers.insert(name.to_owned(), saved.clone());
            self.merge_ledger(at, name, &saved);
        }
    }

    /// The operators pass the trials whose time is over, and read the pods of their canaries.
    pub(super) fn advance_trials(&mut self) {
        let now = self.now;
        for (at, name) in (0..OPERATORS).flat_map(|at| NAMESPACES.map(|name| (at, name))) {
            self.input(at, name, Index::advance);
            for (id, connection) in self.operators[at].index(name).take_canaries(now) {
                let of_app = self.sidecars.iter().filter(|it| it.namespace == name && it.app == id.app_id.as_str());
                let pods: Vec<_> = of_app.map(Sidecar::pod).collect();
                self.input(at, name, |index, now| index.observe_canary(connection, &pods, now));
            }
        }
    }

    /// Queues the last change of the object for the watches of all operators.
    pub(super) fn announce(&mut self, id: &Id) {
        let (object, changes) = (self.truth.objects.get(id).cloned(), self.truth.changes_of(id));
        for operator in &mut self.operators {
            let watched = Watched { id: id.clone(), object: object.clone(), changes: changes.clone() };
            operator.watches.entry(id.1).or_default().push_back(watched);
        }
    }

    pub fn set_secret(&mut self, place: &str, name: &str, data: Option<BTreeMap<String, u32>>) {
        self.truth.set_secret(place, name, data);
        let version = self.truth.secret_versions.get(&(place.to_owned(), name.to_owned())).cloned();
        for at in 0..OPERATORS {
            self.order_secrets(at);
            if self.operators[at].index(place).refers_to_secret(name) {
                let secret = ObjectKey { namespace: namespace(place), name: name.to_owned() };
                self.fetch(at, Event::Changed(secret, version.clone()));
            }
        }
    }

    fn order_secrets(&mut self, at: usize) {
        let Operator { wanted, released, .. } = &mut self.operators[at];
        let released = std::mem::take(released).into_iter().map(Event::Released);
        for event in released.chain(std::mem::take(wanted).into_iter().map(Event::Wanted)) {
            self.fetch(at, event);
        }
    }

    fn fetch(&mut self, at: usize, event: Event) {
        let now = self.begun + self.operators[at].fetch_time;
        for action in self.operators[at].fetches.step(now, event, 0.0) {
            match action {
                Action::Fetch { number, secret, .. } => drop(self.operators[at].open.insert(number, secret)),
                Action::Cancel(number) => drop(self.operators[at].open.remove(&number)),
                Action::Observe(secret, observed) => {
                    if self.fault != Fault::WaitsForSecrets || matches!(observed, SecretState::Data(..)) {
                        let observe = |index: &mut Index, now| index.observe_secret(&secret.name, observed, now);
                        self.input(at, secret.namespace.as_str(), observe);
                    }
                }
                Action::Count(_) | Action::Watch(_) | Action::Unwatch(_) | Action::Log(_) => {}
            }
        }
    }

    pub fn restart_operator(&mut self, at: usize) {
        let life = self.operators[at].life + 1;
        self.operators[at] = Operator::new(life, self.fault);
        for sidecar in &mut self.sidecars {
            sidecar.half_open.retain(|ended| ended.operator != at);
            if sidecar.connection.take_if(|connection| connection.operator == at).is_some() {
                sidecar.streams.clear();
                sidecar.daprd.disconnected();
            }
        }
        self.read_ledgers(at);
    }

    /// Lists a kind again. Also lists the pods if that was not done yet.
    pub fn list(&mut self, at: usize, kind: ApiKind) {
        if !self.operators[at].synced.pods {
            self.operators[at].synced.pods = true;
            for namespace in NAMESPACES {
                let pods = self.dapr_pods(namespace);
                self.input(at, namespace, |index, now| index.reset_pods(pods, now));
            }
        }
        let operator = &mut self.operators[at];
        operator.watches.remove(&kind);
        operator.synced.kinds[kind.index()] = true;
        operator.serves.retain(|id, _| id.1 != kind || self.truth.objects.contains_key(id));
        for (id, object) in self.truth.objects.iter().filter(|(id, _)| id.1 == kind) {
            operator.serve(id.clone(), Some(object.clone()));
        }
        let ids = self.truth.changes.keys().map(|(id, _)| id).filter(|id| id.1 == kind);
        operator.seen.extend(ids.map(|id| (id.clone(), self.truth.changes_of(id))));
        self.learn(at, kind);
        for namespace in NAMESPACES {
            let stored = self.truth.objects.values().filter(|stored| stored.kind == kind);
            let stored = stored.filter(|stored| stored.namespace == namespace).map(|stored| read(stored, self.fault));
            let stored = stored.flatten().collect();
            self.input(at, namespace, |index, now| index.reset(kind, stored, now));
        }
    }

    fn learn(&mut self, at: usize, kind: ApiKind) {
        for (id, object) in self.operators[at].serves.iter().filter(|(id, _)| id.1 == kind) {
            let version = (object.uid, object.generation);
            if self.learnt.get(id).is_none_or(|(known, _)| *known != version) {
                self.learnt.insert(id.clone(), (version, self.now));
            }
        }
    }

    /// Lists all kinds that the operator has not listed since its start. It is then ready.
    pub fn list_all(&mut self, at: usize) {
        for kind in ApiKind::ALL {
            if !self.operators[at].is_ready(kind) {
                self.list(at, kind);
            }
        }
    }

    /// Delivers the next watch event of a kind. Returns whether there was one.
    pub fn watch(&mut self, at: usize, kind: ApiKind) -> bool {
        let operator = &mut self.operators[at];
        if !operator.synced.kinds[kind.index()] {
            return false;
        }
        let Some(Watched { id, object, changes }) = operator.watches.entry(kind).or_default().pop_front() else {
            return false;
        };
        operator.seen.insert(id.clone(), changes);
        operator.serve(id.clone(), object.clone());
        self.learn(at, kind);
        let (namespace, _, name) = &id;
        match object.and_then(|object| read(&object, self.fault)) {
            Some(stored) => self.input(at, namespace, |index, now| index.apply(kind, stored, now)),
            None => self.input(at, namespace, |index, now| index.delete(kind, name, now)),
        }
        true
    }

    /// Answers a request for a Secret, or lets all requests exceed their limit. Returns whether there was a request.
    pub fn answer_secret(&mut self, at: usize, which: usize, is_late: bool) -> bool {
        self.order_secrets(at);
        let operator = &mut self.operators[at];
        let Some(which) = which.checked_rem(operator.open.len()) else { return false };
        if is_late {
            operator.fetch_time += ANSWER_TIMEOUT;
            self.fetch(at, Event::Woken);
            return true;
        }
        let number = *operator.open.keys().nth(which).unwrap();
        let ObjectKey { namespace, name } = operator.open.remove(&number).unwrap();
        let key = (namespace.to_string(), name);
        let answer = match self.truth.secrets.get(&key) {
            Some(data) => {
                let version = self.truth.secret_versions[&key].clone();
                Answer::Object { namespace: key.0, name: key.1, version, data: bytes(data) }
            }
            None => Answer::Status { code: 404, text: String::new(), retry_after: Duration::ZERO },
        };
        self.fetch(at, Event::Answered(number, answer));
        true
    }

    /// Delivers all watch events and answers of the API server.
    pub(super) fn bring_up_to_date(&mut self, at: usize) {
        self.read_ledgers(at);
        for kind in ApiKind::ALL {
            while self.watch(at, kind) {}
        }
        while self.answer_secret(at, 0, false) {}
    }
}

pub fn bytes(data: &BTreeMap<String, u32>) -> BTreeMap<String, Vec<u8>> {
    data.iter().map(|(key, value)| (key.clone(), value.to_string().into_bytes())).collect()
}

/// Reads an object as the operator does.
pub fn read(stored: &Stored, fault: Fault) -> Option<Read> {
    let exempt = r#""annotations":{"dapr.io/canary":"false"},"labels""#;
    let json = if fault == Fault::TriesNothing { stored.json().replace("\"labels\"", exempt) } else { stored.json() };
    let object: Value = serde_json::from_str(&json).unwrap();
    let text = |key: &str| object["metadata"][key].as_str().unwrap().to_owned();
    let mut read = Read {
        key: ObjectKey { namespace: namespace(&stored.namespace), name: text("name") },
        uid: text("uid"),
        resource_version: text("resourceVersion"),
        reading: object::read(stored.kind, &json).into(),
    };
    if fault == Fault::DeletesUnreadable && read.reading.unreadable.is_some() {
        return None;
    }
    if fault == Fault::RepeatsEverything
        && let Some(object) = &mut read.reading.object
    {
        object.is_repeatable = true;
    }
    Some(read)
}
