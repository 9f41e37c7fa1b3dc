//! Answers the list calls of sidecars.
//!
//! A starting sidecar gets the newest version of each object, even if its Secrets are missing. A running one applies
//! every difference, so it gets an object that lacks a Secret, or is on trial, in the version that it already has. If
//! that is unknown, the list is refused. A Configuration that lacks a Secret is always left out.

use std::sync::Arc;

use super::{Client, Effects, Index, Listing, Phase};
use crate::core::Uptime;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::entry::{Entry, State};
use crate::core::distribution::object_version::{Change, Event, ObjectVersion};
use crate::core::distribution::sidecars::SidecarId;
use crate::core::distribution::trial::Running;

/// What a list has of one object.
enum Item<'a> {
    Version(&'a Arc<ObjectVersion>),
    Nothing,
    /// The object keeps the whole list from being given.
    Obstacle(Listing),
}

impl Index {
    /// Answers a sidecar's list call, and records what the sidecar was given.
    pub fn list(&mut self, kind: ApiKind, client: Client<'_>, phase: Phase, now: Uptime) -> Listing {
        if !self.objects.is_synced(kind) {
            return Listing::Waiting;
        }
        let (mut shown, mut refusal) = (Vec::new(), None);
        for item in self.items(kind, client, phase) {
            match item {
                Item::Version(version) => shown.push(Arc::clone(version)),
                Item::Nothing => {}
                Item::Obstacle(Listing::Waiting) => return Listing::Waiting,
                Item::Obstacle(obstacle) => refusal = refusal.or(Some(obstacle)),
            }
        }
        if let Some(refusal) = refusal {
            return refusal;
        }
        if phase == Phase::Start {
            self.record_start(kind, client, &shown, now);
        } else if !kind.is_remembered() {
            let sidecar = self.sidecars.get_or_add(client.id, now);
            sidecar.timeline_mut(kind).listed(now);
            sidecar.mark_listed(kind);
        }
        // The sidecar lacks the Components on trial that are outside its scope, and needs them if that scope grows.
        for trial in self.trials.values_mut().filter(|_| kind == ApiKind::Component) {
            trial.running.entry(client.connection).or_insert(Running::Nothing);
        }
        Listing::Shown(shown)
    }

    /// Makes up for a refused list: sends recent deletions, and each object whose version for this sidecar is known, as
    /// events on its connection. Does nothing for Configurations, HTTPEndpoints and Resiliencies.
    pub fn list_as_events(&mut self, kind: ApiKind, client: Client<'_>, now: Uptime) -> Effects {
        let (Client { id, connection }, mut effects) = (client, Effects::at(now));
        let Some(sidecar) = self.sidecars.get(id).filter(|_| !kind.is_remembered()) else { return effects };
        self.repeat_deletions(kind, id, None, &mut effects);
        for item in self.items(kind, client, Phase::Running) {
            if let Item::Version(version) = item {
                let event = Event { change: Change::Created, version: Arc::clone(version), at: now };
                effects.events.extend(sidecar.streams(kind).map(|stream| (stream, event.clone())));
            }
        }
        effects.events.retain(|(stream, _)| stream.connection == connection);
        if kind == ApiKind::Component && self.sidecars.watches(id, connection) {
            for trial in self.trials.values_mut() {
                trial.running.entry(connection).or_insert(Running::Unknown);
            }
            self.choose_canaries(&mut effects);
        }
        effects
    }

    fn items<'a>(&'a self, kind: ApiKind, client: Client<'a>, phase: Phase) -> impl Iterator<Item = Item<'a>> {
        let Client { id, connection } = client;
        let entries = self.objects.entries(kind).iter().filter(|(_, entry)| entry.is_for(&id.app_id));
        entries.map(move |(name, entry)| {
            let trial = self.trial(kind, name).filter(|_| phase == Phase::Running);
            match trial.map(|trial| trial.running.get(&connection)) {
                Some(None | Some(Running::Unknown)) => Item::Obstacle(Listing::OnTrial(entry.object.key.clone())),
                Some(Some(Running::Nothing)) => Item::Nothing,
                Some(Some(Running::Older(older))) => Item::Version(older),
                Some(Some(Running::Newest)) | None => self.newest(kind, id, phase, (name, entry)),
            }
        })
    }

    fn newest<'a>(
        &self,
        kind: ApiKind,
        id: &SidecarId,
        phase: Phase,
        (name, entry): (&Arc<str>, &'a Entry),
    ) -> Item<'a> {
        let partial = match &entry.state {
            State::Whole(version) if entry.is_complete() => return Item::Version(version),
            State::Waiting => return Item::Obstacle(Listing::Waiting),
            State::Refused(_) => return Item::Nothing,
            State::Whole(version) | State::Partial(version) => version,
        };
        let sidecar = self.sidecars.get(id);
        match entry.announced_to(&id.app_id) {
            _ if phase == Phase::Start || sidecar.is_some_and(|it| it.has_unresolved(kind, name)) => {
                Item::Version(partial)
            }
            Some(sent) => Item::Version(sent),
            None if sidecar.is_some_and(|sidecar| sidecar.lacks_unannounced(kind, name)) => Item::Nothing,
            None => Item::Obstacle(Listing::Unresolved(entry.object.key.clone())),
        }
    }

    /// Records that a sidecar starts with the versions `shown`.
    fn record_start(&mut self, kind: ApiKind, client: Client<'_>, shown: &[Arc<ObjectVersion>], now: Uptime) {
        let (Client { id, connection }, mut unresolved) = (client, Vec::new());
        for version in shown {
            let is_complete = self.objects.entries(kind).get(version.name()).is_some_and(Entry::is_complete);
            unresolved.extend((!is_complete).then(|| version.name().into()));
            if let Some(trial) = self.trials.get_mut(version.name()).filter(|_| kind == ApiKind::Component) {
                let running = if is_complete { Running::Newest } else { Running::Older(Arc::clone(version)) };
                trial.running.insert(connection, running);
                trial.starters.insert(connection, (id.clone(), now));
            }
        }
        let sidecar = self.sidecars.get_or_add(id, now);
        sidecar.set_unresolved(kind, unresolved);
        sidecar.timeline_mut(kind).started(now);
        if kind.is_remembered() {
            sidecar.receive_first_list(kind, shown);
        } else {
            sidecar.mark_listed(kind);
        }
    }
}
