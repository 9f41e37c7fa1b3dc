//! The index of one namespace: its Dapr resources, the Secrets that they refer to, its pods and its sidecars.
//!
//! The index is a state machine. Changes from the API server and from sidecars go in, and [`Effects`] come out, such as
//! events for the sidecars' update streams. Invariants:
//!
//! - A sidecar receives an event only if its app is in the object's scopes, or has just left them. Of other objects
//!   it receives at most a deletion with nothing but the name.
//! - Only a deletion removes an object. A missing Secret, an object that can no longer be read and the end of a watch
//!   do not.
//! - A change of metadata alone sends no event. A version is sent again only if the sidecar may lack it.
//! - The operator's first list of a kind from the API server does not count as a change of its objects.
//! - The order of inputs does not affect which objects are served in the end, except that the index keeps the last
//!   readable version of an object and the last known value of a Secret.

mod delivery;
mod effects;
mod lists;
mod missed;
mod objects;
mod queries;
pub mod receipts;
mod trials;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use identity::Namespace;

use self::objects::Objects;
use super::app_configuration::{AppConfigurations, DaprPod};
use super::ledger::Ledger;
use super::object_version::{Event, ObjectVersion};
use super::secret_index::SecretState;
use super::sidecars::{SidecarId, Sidecars, StreamId};
use super::trial::Trial;
use crate::core::Uptime;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::encoding::object::{AppIdentity, ObjectKey};

pub use effects::Effects;
pub use objects::Stored;

/// A sidecar that calls the API.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Caller {
    /// Namespace in the sidecar's certificate.
    pub namespace: Namespace,
    pub sidecar: SidecarId,
}

impl Caller {
    pub fn new(app: AppIdentity, address: Option<IpAddr>) -> Self {
        Self { namespace: app.namespace, sidecar: SidecarId { app_id: app.app_id, address } }
    }

    pub fn app(&self) -> AppIdentity {
        AppIdentity { namespace: self.namespace.clone(), app_id: self.sidecar.app_id.clone() }
    }
}

/// A sidecar with the number of one of its connections, which tells it from others at the same address.
#[derive(Debug, Clone, Copy)]
pub struct Client<'a> {
    pub id: &'a SidecarId,
    pub connection: u64,
}

/// Whether the calling sidecar is starting or already running. It treats the same list differently in each phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The sidecar is starting, and loads whatever it gets.
    Start,
    /// The sidecar is running. It compares the list with what it has loaded, and closes or reloads what differs.
    Running,
}

/// The result of a sidecar's list call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Listing {
    /// The objects that the sidecar gets, sorted by name.
    Shown(Vec<Arc<ObjectVersion>>),
    /// There is no answer yet: the kind has not been listed from the API server, or a Secret is being fetched.
    Waiting,
    /// No list is safe to send. This process has never resolved all Secrets of this object, so it does not know which
    /// version the running sidecar has. Any list could make the sidecar replace or close the object.
    Unresolved(ObjectKey),
    /// No list is safe to send, because a change of this Component is on trial, and the sidecar may or may not have it.
    OnTrial(ObjectKey),
}

/// The result of a sidecar's request for one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    Version(Arc<ObjectVersion>),
    /// The object cannot be served, for this reason.
    Refused(Arc<str>),
    Nothing,
    /// There is no answer yet: the kind has not been listed from the API server, or a Secret is being fetched.
    Waiting,
}

/// An event that was handed to the connection of `stream` at the time `now`.
#[derive(Debug, Clone, Copy)]
pub struct Sent<'a> {
    pub stream: StreamId,
    pub event: &'a Event,
    pub now: Uptime,
}

/// Whether the initial list from the API server has arrived, for each kind and for pods.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Synced {
    /// One flag for each kind, in the order of [`ApiKind::ALL`].
    pub kinds: [bool; ApiKind::ALL.len()],
    pub pods: bool,
}

#[derive(Debug)]
pub struct Index {
    objects: Objects,
    pods: AppConfigurations,
    pods_synced: bool,
    sidecars: Sidecars,
    /// The last change of each object, which all replicas share through a ConfigMap.
    ledger: Ledger,
    /// The Components whose newest version has not passed its trial, by name.
    trials: BTreeMap<Arc<str>, Trial>,
    /// The Components that running sidecars may still be starting, each with the end of its `initTimeout`. An event for
    /// a Configuration, HTTPEndpoint or Resiliency makes a sidecar *reload*, which means restart its runtime. That
    /// would cancel the start of the Component, and daprd would then exit.
    initialising: BTreeMap<Arc<str>, Uptime>,
    /// The sidecars for which such an event is held back while `must_not_reload` is true.
    deferred: BTreeSet<SidecarId>,
}

impl Index {
    pub fn new(synced: Synced, ledger: Ledger) -> Self {
        Self {
            objects: Objects::new(synced.kinds),
            pods: AppConfigurations::default(),
            pods_synced: synced.pods,
            sidecars: Sidecars::default(),
            ledger,
            trials: BTreeMap::new(),
            initialising: BTreeMap::new(),
            deferred: BTreeSet::new(),
        }
    }

    pub fn apply(&mut self, kind: ApiKind, stored: Stored, now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        let change = self.objects.set(kind, stored, &mut effects);
        self.deliver(kind, change, &mut effects);
        effects
    }

    pub fn delete(&mut self, kind: ApiKind, name: &str, now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        let change = self.objects.remove(kind, name, &mut effects);
        self.deliver(kind, change, &mut effects);
        effects
    }

    /// Replaces all objects of `kind` by the result of a list from the API server.
    pub fn reset(&mut self, kind: ApiKind, stored: Vec<Stored>, now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        for name in self.objects.unlisted(kind, &stored) {
            let change = self.objects.remove(kind, &name, &mut effects);
            self.deliver(kind, change, &mut effects);
        }
        for stored in stored {
            let change = self.objects.set(kind, stored, &mut effects);
            self.deliver(kind, change, &mut effects);
        }
        self.note_deletions(kind, now);
        if self.objects.mark_synced(kind) {
            self.catch_up_all(kind, &mut effects);
            effects.wakes.insert(kind);
        }
        effects
    }

    pub fn observe_secret(&mut self, secret: &str, observed: SecretState, now: Uptime) -> Effects {
        self.observe_secrets(vec![(secret.to_owned(), observed)], now)
    }

    /// Stores the results of fetching Secrets, given by name, and fills the values into the objects that refer to them.
    /// Each object is rendered only once, however many of these Secrets it refers to.
    pub fn observe_secrets(&mut self, observed: Vec<(String, SecretState)>, now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        let mut referrers = BTreeSet::new();
        for (secret, observed) in observed {
            referrers.extend(self.objects.observe_secret(&secret, observed));
        }
        for (kind, name) in referrers {
            let change = self.objects.render(kind, &name, &mut effects);
            self.deliver(kind, change, &mut effects);
        }
        effects
    }

    /// Adds or updates a pod. `None` removes it, because it is gone or Dapr is not enabled on it.
    pub fn apply_pod(&mut self, pod: &str, dapr_pod: Option<DaprPod>, now: Uptime) -> Effects {
        let changed = self.pods.apply(pod, dapr_pod);
        self.send_configurations(&changed, now)
    }

    /// Replaces all pods by the result of a list from the API server.
    pub fn reset_pods(&mut self, pods: BTreeMap<String, DaprPod>, now: Uptime) -> Effects {
        let changed = self.pods.reset(pods);
        if self.pods_synced {
            return self.send_configurations(&changed, now);
        }
        self.pods_synced = true;
        let mut effects = Effects::at(now);
        self.catch_up_all(ApiKind::Configuration, &mut effects);
        effects.wakes.insert(ApiKind::Configuration);
        effects
    }

    /// Registers a new update stream. For kinds that sidecars do not list again, the effects contain the events that
    /// the sidecar has missed.
    pub fn subscribe(&mut self, kind: ApiKind, id: &SidecarId, stream: StreamId, now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        let was_connected = self.sidecars.get(id).is_some_and(|sidecar| sidecar.has_stream(kind));
        self.sidecars.open(id, kind, stream, now);
        if !was_connected {
            self.mark_unknown(kind, id);
        }
        // Beside an open stream, the list may have been that of another sidecar with the same address.
        let listed = self.sidecars.get(id).and_then(|sidecar| sidecar.timeline(kind).first_list());
        self.doubt_recent(kind, id, listed.filter(|_| !was_connected), &mut effects);
        self.catch_up(kind, id, &mut effects);
        if kind == ApiKind::Resiliency {
            self.choose_canaries(&mut effects);
        }
        effects
    }

    /// Removes an update stream that has ended. The events that were still in its queue count as lost.
    pub fn unsubscribe(&mut self, kind: ApiKind, id: &SidecarId, stream: StreamId, now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        self.record_received(kind, id);
        self.sidecars.close(id, kind, stream, now);
        for trial in self.trials.values_mut().filter(|_| kind == ApiKind::Component) {
            trial.disconnect(stream.connection, now);
        }
        self.catch_up(kind, id, &mut effects);
        effects
    }

    /// Records that an event has left its queue and was handed to the sidecar's connection.
    pub fn sent(&mut self, kind: ApiKind, id: &SidecarId, sent: Sent<'_>) {
        if kind.is_remembered()
            && let Some(sidecar) = self.sidecars.get_mut(id)
        {
            sidecar.sent(kind, sent.stream, sent.event, sent.now);
        }
    }

    /// Records that a connection ended without an orderly close. Events that were sent on it recently may be lost. They
    /// are sent again for the kinds that sidecars do not poll.
    pub fn connection_broke(&mut self, id: &SidecarId, connection: u64, now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        if let Some(sidecar) = self.sidecars.get_mut(id) {
            sidecar.connection_broke(connection, now);
        }
        for kind in ApiKind::ALL {
            self.catch_up(kind, id, &mut effects);
        }
        effects
    }

    /// Periodic cleanup: frees the memory of deleted objects and closed connections, and renews or expires records of
    /// the ledger.
    pub fn forget_deleted(&mut self, now: Uptime) {
        self.forget_closed();
        self.renew_waiting(now);
        self.ledger.expire(now);
        let objects = &self.objects;
        self.sidecars.forget_deleted(now, |kind, name| objects.entries(kind).contains_key(name));
    }

    /// Frees memory by forgetting which outdated versions sidecars have. For those objects, the sidecars are then
    /// treated like ones that come from another replica, whose state is unknown.
    pub fn forget_old_versions(&mut self) {
        let objects = &self.objects;
        self.sidecars.forget_versions(|kind, version| {
            let entry = objects.entries(kind).get(version.name());
            entry.is_none_or(|entry| entry.versions().all(|own| own.json.as_ptr() != version.json.as_ptr()))
        });
    }

    /// Forgets sidecars that have had no stream for several minutes.
    pub fn forget_idle_sidecars(&mut self, now: Uptime) {
        self.sidecars.forget_idle(now);
    }

    pub fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.pods.is_empty() && self.sidecars.is_empty() && self.ledger.is_empty()
    }

    /// Whether the initial lists that are needed to serve `kind` have arrived. Configurations also need that of the
    /// pods.
    fn is_ready(&self, kind: ApiKind) -> bool {
        self.objects.is_synced(kind) && (kind != ApiKind::Configuration || self.pods_synced)
    }

    /// The name of the sidecar's Configuration: the one that it requested, or else the one that all pods of its app
    /// name. If the request may have come from an earlier sidecar at the same address, it counts only while a pod of
    /// the app names that Configuration.
    fn configuration_of(&self, id: &SidecarId) -> Option<&str> {
        let requested = self.sidecars.get(id).and_then(|sidecar| {
            let is_valid = |name: &&str| !sidecar.is_inherited() || self.pods.is_named(&id.app_id, name);
            sidecar.configuration().filter(is_valid)
        });
        requested.or_else(|| self.pods.of(&id.app_id))
    }
}

#[cfg(test)]
mod tests;
