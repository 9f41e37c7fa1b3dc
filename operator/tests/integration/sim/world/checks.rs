//! Checks that every harm has a change as its cause, that no sidecar sees objects of others, and that finally all
//! sidecars run the objects of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use identity::AppId;
use operator::core::api_kind::{ApiKind, Served as _};
use operator::core::distribution::index::{Client, Index, Listing, Phase, Synced};
use operator::core::distribution::ledger::Ledger;
use operator::core::distribution::secret_index::SecretState;
use operator::core::distribution::sidecars::SidecarId;
use serde_json::Value;

use super::{APPS, Fault, NAMESPACES, OPERATORS, Sidecar, World, namespace, operators};
use crate::sim::daprd::{Daprd, Harm, Mode, Object, Release, WRONG_HOST};
use crate::sim::truth::{Id, Stored};

/// An invalid name of a Secret. Sidecars keep their version of an object that refers to it.
pub const IMPOSSIBLE: &str = "not a name";

impl World {
    pub(super) fn check_visible(&mut self, at: usize, json: &str, place: &str) {
        let sidecar = &self.sidecars[at];
        let object: Value = serde_json::from_str(json).unwrap();
        let scopes = object["scopes"].as_array().cloned().unwrap_or_default();
        let is_in_scope = scopes.is_empty() || scopes.iter().any(|scope| scope == sidecar.app);
        if object["metadata"]["namespace"] != sidecar.namespace || !is_in_scope {
            self.violations.push(format!("{place} shows {} a foreign object: {json}", sidecar.pod));
        }
    }

    /// Checks that every harm since the last call has a change as its cause.
    pub(super) fn check_harms(&mut self, at: usize) {
        let is_replica =
            |it: &&Sidecar| (&it.namespace, it.app) == (&self.sidecars[at].namespace, self.sidecars[at].app);
        let oldest_pod = self.sidecars.iter().filter(is_replica).map(|it| it.created).min();
        let sidecar = &mut self.sidecars[at];
        let was_running = sidecar.has_started;
        // A runtime that restarts has no streams of its old connection.
        sidecar.has_started |= sidecar.daprd.ready().iter().all(|request| request.mode == Mode::Running);
        let harms = sidecar.daprd.harms()[sidecar.harms..].to_vec();
        sidecar.harms = sidecar.daprd.harms().len();
        for harm in harms {
            let (kind, name) = match &harm {
                Harm::Reload { kind, name, .. } => (*kind, name),
                Harm::Component { name, .. } => (ApiKind::Component, name),
                Harm::McpServer { name, .. } => (ApiKind::McpServer, name),
                Harm::Subscription { name, .. } => (ApiKind::Subscription, name),
                Harm::Exit { because } if because.starts_with("component ") => {
                    *self.ended.entry(sidecar.namespace.clone()).or_default() += usize::from(was_running);
                    continue;
                }
                Harm::Exit { because } => {
                    let configuration = sidecar
                        .configuration
                        .map(|name| (sidecar.namespace.clone(), ApiKind::Configuration, name.to_owned()));
                    // A starting sidecar gets no Configuration if its Secret is missing or if no watch has reported it.
                    let operator = sidecar.connection.map(|connection| &self.operators[connection.operator]);
                    let seen = configuration.as_ref().and_then(|id| operator?.serves.get(id));
                    if seen.is_some_and(|seen| seen.secret.is_none()) || configuration.is_none() {
                        self.violations.push(format!("{} exits: {because}", sidecar.pod));
                    }
                    continue;
                }
                Harm::Stream { kind, because } => {
                    self.violations.push(format!("{}: message of {kind:?} cannot be read: {because}", sidecar.pod));
                    continue;
                }
            };
            if sidecar.release == Release::V1_18_0 && kind == ApiKind::McpServer {
                // 1.18.0 compares the resolved server with the received one, which always differ if there is a
                // reference.
                continue;
            }
            let id = (sidecar.namespace.clone(), kind, name.clone());
            let count = |counts: &BTreeMap<Id, u32>| counts.get(&id).copied().unwrap_or_default();
            let changes = self.truth.changes.get(&(id.clone(), sidecar.app)).copied().unwrap_or_default();
            let mut allowed = changes - count(&sidecar.born) + count(&sidecar.limits.extra);
            if kind.pushes_rotated_secrets() {
                allowed += count(&self.truth.rotations) - count(&sidecar.born_rotations);
            }
            allowed += u32::from(self.truth.objects.get(&id).is_some_and(|it| may_be_withdrawn(it, sidecar.app)));
            let harmed = sidecar.harmed.entry(id.clone()).or_default();
            *harmed += 1;
            let operator = sidecar.connection.map(|connection| connection.operator);
            let served = operator.and_then(|operator| self.operators[operator].serves.get(&id));
            let resolves_it = kind == ApiKind::HttpEndpoint
                && sidecar.release < Release::V1_19
                && served.is_some_and(Stored::has_references)
                && self.learnt.get(&id).map(|(_, at)| *at) > oldest_pod;
            if *harmed > allowed && !sidecar.limits.excuse(&id, &harm, operator, resolves_it) {
                self.violations.push(format!("{} is harmed {harmed} times, {allowed} allowed: {harm:?}", sidecar.pod));
            }
        }
        if sidecar.daprd.has_exited() {
            self.hang_up(at);
        }
    }

    /// Makes all objects readable, corrects the Components that do not start, and delivers all messages. Checks that every sidecar has then started, even if
    /// Secrets are missing. Finally creates the missing Secrets, but not missing keys of existing ones.
    pub fn heal(&mut self) {
        for object in self.truth.objects.values().cloned().collect::<Vec<_>>() {
            if object.is_unreadable {
                self.store(Stored { is_unreadable: false, ..object });
            } else if object.spec.to_string() == WRONG_HOST {
                self.store(Stored { spec: 1, ..object });
            }
        }
        self.settle_all(4);
        for sidecar in self.sidecars.iter().filter(|sidecar| !sidecar.has_started && !sidecar.daprd.has_exited()) {
            self.violations.push(format!("{} never starts: {:?}", sidecar.pod, sidecar.daprd.ready()));
        }
        for (namespace, name) in NAMESPACES.into_iter().flat_map(|namespace| [(namespace, "s1"), (namespace, "s2")]) {
            if !self.truth.secrets.contains_key(&(namespace.to_owned(), name.to_owned())) {
                let data = ["k1", "k2"].map(|key| (key.to_owned(), 7)).into();
                self.set_secret(namespace, name, Some(data));
            }
        }
        self.settle_all(8);
    }

    pub fn settle_all(&mut self, rounds: usize) {
        for _round in 0..rounds {
            for operator in 0..OPERATORS {
                self.list_all(operator);
                self.bring_up_to_date(operator);
            }
            for at in 0..self.sidecars.len() {
                while self.notice_break(at) {}
                self.settle(at);
                self.poll(at);
            }
            self.pass(10);
        }
    }

    /// Checks after [`World::heal`] that all sidecars run the objects of the cluster.
    pub fn check_convergence(&mut self) {
        for at in 0..self.sidecars.len() {
            let sidecar = &self.sidecars[at];
            if sidecar.daprd.has_exited() {
                continue;
            }
            let has_stream = |kind: &ApiKind| sidecar.streams.contains_key(kind);
            let reloads_wait = self.unfinished_changes().any(|(id, object)| sidecar.is_to_have(id, object));
            let is_due = |kind: &ApiKind| !(reloads_wait && kind.is_remembered());
            for kind in ApiKind::ALL.into_iter().filter(has_stream).filter(is_due).collect::<Vec<_>>() {
                if kind != ApiKind::Configuration || self.is_assigned(at) {
                    self.check_kind(at, kind);
                }
            }
        }
    }

    /// The changed Components that lack a value. The trial of such a change, or of the one before it, cannot end.
    fn unfinished_changes(&self) -> impl Iterator<Item = (&Id, &Stored)> {
        let is_changed = |object: &Stored| object.kind == ApiKind::Component && object.generation > 1;
        self.truth.objects.iter().filter(move |(_, object)| is_changed(object) && self.lacks_value(object))
    }

    /// Removes the references to missing values, and checks that all changes that have waited for them arrive.
    pub fn check_finished_changes(&mut self) {
        let unfinished: Vec<Stored> = self.truth.objects.values().filter(|it| self.lacks_value(it)).cloned().collect();
        if !unfinished.is_empty() {
            for object in unfinished {
                self.store(Stored { secret: None, ..object });
            }
            self.settle_all(4);
            self.check_convergence();
        }
    }

    fn check_kind(&mut self, at: usize, kind: ApiKind) {
        let sidecar = &self.sidecars[at];
        let has = running(&sidecar.daprd, kind);
        let objects = self.truth.objects.iter().filter(|(id, object)| id.1 == kind && sidecar.is_to_have(id, object));
        let objects: BTreeMap<&str, &Stored> = objects.map(|(id, object)| (id.2.as_str(), object)).collect();
        let names = has.keys().copied().chain(objects.keys().copied()).collect::<BTreeSet<&str>>();
        for name in names {
            let object = objects.get(name).copied();
            let (has, should) = (has.get(name), object.map(expected));
            if has != should.as_ref() && !object.is_some_and(|object| self.may_lack(object, has.is_some())) {
                self.violations.push(format!(
                    "{} runs {kind:?} {name} as {}, and should as {}",
                    sidecar.pod,
                    shown(has),
                    shown(should.as_ref())
                ));
            }
        }
    }

    /// Whether the sidecar may lack the object because of its Secret.
    fn may_lack(&self, object: &Stored, has_other: bool) -> bool {
        object.secret.as_ref().is_some_and(|(secret, _)| secret == IMPOSSIBLE)
            // An operator withholds an MCPServer if the key was missing at its own start, because the sidecar may have the
            // value from before.
            || self.lacks_value(object) && matches!(object.kind, ApiKind::Configuration | ApiKind::McpServer)
            // A component does not start without its value.
            || self.lacks_value(object) && object.kind == ApiKind::Component && !has_other
    }

    /// Whether the object refers to a Secret or key that does not exist.
    fn lacks_value(&self, object: &Stored) -> bool {
        let Some((secret, key)) = &object.secret else { return false };
        let data = self.truth.secrets.get(&(object.namespace.clone(), secret.clone()));
        data.is_none_or(|data| !data.contains_key(key))
    }

    /// Checks that an index that saw all changes returns the same lists as a new one.
    pub fn check_rebuild(&mut self) {
        for name in NAMESPACES {
            let mut rebuilt = Index::new(Synced::default(), Ledger::new(namespace(name), Duration::ZERO, false));
            let now = self.now;
            for kind in ApiKind::ALL {
                let stored = self.truth.objects.values().filter(|stored| stored.kind == kind);
                let stored = stored.filter(|stored| stored.namespace == name);
                let stored = stored.filter_map(|stored| operators::read(stored, Fault::None)).collect();
                for secret in rebuilt.reset(kind, stored, now).wanted {
                    let data = self.truth.secrets.get(&(name.to_owned(), secret.clone()));
                    rebuilt.observe_secret(
                        &secret,
                        data.map_or(SecretState::Missing, |data| {
                            SecretState::Data(operators::bytes(data), String::new())
                        }),
                        now,
                    );
                }
            }
            for operator in 0..OPERATORS {
                self.compare(name, operator, &mut rebuilt);
            }
        }
    }

    fn compare(&mut self, name: &str, operator: usize, rebuilt: &mut Index) {
        let now = self.now;
        // An index keeps the last value of a deleted key, but a new index does not know it.
        let data = |secret: &str| self.truth.secrets.get(&(name.to_owned(), secret.to_owned()));
        let is_vanished = |secret: &str, key: &str| data(secret).is_none_or(|data| !data.contains_key(key));
        let is_refused = |kind: ApiKind, object: &str| {
            let object = self.truth.objects.get(&(name.to_owned(), kind, object.to_owned()));
            let reference = object.filter(|_| kind == ApiKind::Configuration).and_then(|object| object.secret.as_ref());
            reference.is_some_and(|(secret, key)| is_vanished(secret, key))
        };
        for (app, kind) in APPS.into_iter().flat_map(|app| ApiKind::ALL.map(|kind| (app, kind))) {
            let id = SidecarId { app_id: AppId::parse(app).unwrap(), address: None };
            let (index, client) = (self.operators[operator].index(name), Client { id: &id, connection: 0 });
            let [fresh, ours] = [&mut *rebuilt, index].map(|index| match index.list(kind, client, Phase::Start, now) {
                Listing::Shown(versions) => {
                    let versions = versions.iter().filter(|version| !is_refused(kind, version.name()));
                    let bodies = versions.map(|version| without_values(&body(&version.json), &is_vanished));
                    Some(bodies.collect::<Vec<_>>())
                }
                Listing::Waiting | Listing::Unresolved(_) | Listing::OnTrial(_) => None,
            });
            if ours != fresh {
                self.violations.push(format!("{name}/{app} {kind:?}: {ours:?} is not {fresh:?}"));
            }
        }
    }
}

/// A new operator knows no readable version of an object, so it follows the scopes of the unreadable one.
fn may_be_withdrawn(object: &Stored, app: &str) -> bool {
    object.is_unreadable && !object.is_for(app)
}

/// The running objects of a kind, without the values of Secrets.
fn running(daprd: &Daprd, kind: ApiKind) -> BTreeMap<&str, Value> {
    let visible = daprd.visible(kind).into_iter();
    visible.map(|(name, body)| (name, without_values(body, &|_, _| true))).collect()
}

/// A stored object in the same form.
fn expected(object: &Stored) -> Value {
    without_values(&Object::read(object.kind, &served(object)).unwrap().body, &|_, _| true)
}

/// The JSON that a sidecar should finally have. An object that was never readable lacks the unreadable field.
fn served(object: &Stored) -> String {
    let mut json: Value = serde_json::from_str(&object.json()).unwrap();
    for holder in ["/spec/tracing/otel", "/spec/endpoint/streamableHTTP"] {
        if let Some(fields) = json.pointer_mut(holder).and_then(Value::as_object_mut).filter(|_| object.is_unreadable) {
            fields.remove("timeout");
        }
    }
    json.to_string()
}

fn shown(body: Option<&Value>) -> String {
    body.map_or("nothing".to_owned(), Value::to_string)
}

/// Removes the values of Secrets for which `hides` is true.
fn without_values(body: &Value, hides: &dyn Fn(&str, &str) -> bool) -> Value {
    match body {
        Value::Array(items) => items.iter().map(|item| without_values(item, hides)).collect(),
        Value::Object(fields) => {
            let reference = fields.get("secretKeyRef").map(|reference| {
                let text = |key: &str| reference[key].as_str().unwrap_or_default();
                (text("name"), text("key"))
            });
            let is_hidden = reference.is_some_and(|(secret, key)| !secret.is_empty() && hides(secret, key));
            let kept = fields.iter().filter(|(key, _)| !(is_hidden && *key == "value"));
            kept.map(|(key, value)| (key.clone(), without_values(value, hides))).collect()
        }
        other => other.clone(),
    }
}

/// Removes the metadata except the name.
fn body(json: &[u8]) -> Value {
    let mut object: Value = serde_json::from_slice(json).unwrap();
    object["metadata"] = object["metadata"]["name"].take();
    object
}
