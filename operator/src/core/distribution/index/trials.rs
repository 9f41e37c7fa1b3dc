//! Begins, advances and ends the [`Trial`]s of a namespace's Components. A change that *passes* goes to all sidecars.
//! If the canary exits, the change is *held*: the other running sidecars do not get it. Replicas share these outcomes
//! in the *ledger*. A *reload* is the restart of a sidecar's runtime after an event for a Configuration, HTTPEndpoint
//! or Resiliency.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::objects::ObjectChange;
use super::{Effects, Index};
use crate::core::Uptime;
use crate::core::api_kind::ApiKind::{self, Component};
use crate::core::distribution::app_pod::AppPod;
use crate::core::distribution::canary::{Canary, Fate};
use crate::core::distribution::entry::{State, Transition};
use crate::core::distribution::ledger::Outcome;
use crate::core::distribution::object_version::{Change, Event, ObjectVersion};
use crate::core::distribution::revision::Revision;
use crate::core::distribution::sidecars::{FORGOTTEN_AFTER, SidecarId, StreamId};
use crate::core::distribution::trial::{MARGIN, Running, Stage, Trial};
use crate::core::encoding::startup::Startup;
use crate::core::reporting::object_problem::{ObjectProblem, ProblemReport};

impl Index {
    /// Whether a trial depends on the time, so that [`Index::advance`] must be called several times a second.
    pub fn is_trying(&self) -> bool {
        !self.initialising.is_empty()
            || self.trials.values().any(|trial| trial.canary().is_some() || !trial.starters.is_empty())
    }

    /// Passes each change whose canary is still connected `MARGIN` after the `initTimeout`, or with which a new sidecar
    /// has started and stayed up for `MARGIN`. Also sends the events for reloads that need not wait any more.
    pub fn advance(&mut self, now: Uptime) -> Effects {
        let (mut effects, mut passed) = (Effects::at(now), Vec::new());
        for (name, trial) in &mut self.trials {
            let lives_on = |(connection, (id, listed)): (&u64, &(SidecarId, Uptime))| {
                // daprd lists HTTPEndpoints when it has tried to start all its Components.
                let loaded = self.sidecars.get(id).and_then(|it| it.timeline(ApiKind::HttpEndpoint).first_list());
                trial.running.get(connection) == Some(&Running::Newest)
                    && loaded.is_some_and(|at| *listed <= at && at + MARGIN <= now)
                    && self.sidecars.watches(id, *connection)
            };
            if trial.has_canary_survived(now) || trial.starters.iter().any(lives_on) {
                passed.push(Arc::clone(name));
            }
            trial.starters.retain(|_, (_, listed)| now < *listed + FORGOTTEN_AFTER);
        }
        for name in passed {
            self.pass(&name, &mut effects);
        }
        if self.initialising.extract_if(.., |_, until| *until <= now).count() > 0 {
            self.send_deferred(&mut effects);
        }
        effects
    }

    /// Forgets what the connections without a stream of Components run, unless they are among a trial's `starters`.
    pub(super) fn forget_closed(&mut self) {
        let open: BTreeSet<u64> = self.component_streams().map(|(_, stream)| stream.connection).collect();
        for trial in self.trials.values_mut() {
            trial.running.retain(|connection, _| open.contains(connection) || trial.starters.contains_key(connection));
        }
    }

    /// The canaries, each with its connection, whose app's pods are to be read now for [`Index::observe_canary`].
    pub fn take_canaries(&mut self, now: Uptime) -> BTreeSet<(SidecarId, u64)> {
        let due = self.trials.values_mut().filter_map(|trial| {
            let Stage::Trying(canary) = &mut trial.stage else { return None };
            canary.take_read(now).then(|| (canary.id.clone(), canary.connection))
        });
        due.collect()
    }

    /// Judges the canary on this connection by the pods of its app.
    pub fn observe_canary(&mut self, connection: u64, pods: &[AppPod], now: Uptime) -> Effects {
        let mut effects = Effects::at(now);
        let is_its = |trial: &Trial| trial.canary().is_some_and(|canary| canary.connection == connection);
        let names: Vec<_> = self.trials.iter().filter(|(_, it)| is_its(it)).map(|(name, _)| Arc::clone(name)).collect();
        for name in &names {
            let Some(trial) = self.trials.get_mut(name) else { continue };
            let Stage::Trying(canary) = &mut trial.stage else { continue };
            match canary.fate(pods, self.ledger.millis(canary.since), now) {
                Fate::Open => canary.may_ignore = false,
                Fate::Unfit if canary.lost.is_none() && !canary.may_ignore => {}
                Fate::Unfit => {
                    trial.unfit.extend(canary.lost.is_none().then_some(connection));
                    trial.stage = Stage::Waiting;
                    self.share_outcome(name, &mut effects);
                }
                Fate::Exited(pod, exit) => {
                    let others: Vec<&str> = names.iter().filter(|other| *other != name).map(|it| &**it).collect();
                    let failure = trial.failure(&pod, &exit, &others).into();
                    self.hold(name, failure, &mut effects);
                }
            }
        }
        self.choose_canaries(&mut effects);
        self.send_deferred(&mut effects);
        effects
    }

    /// Lets the change of a Component begin, replace or end its trial. Returns the transition if it goes to all
    /// sidecars at once instead.
    pub(super) fn try_first(&mut self, change: ObjectChange, effects: &mut Effects) -> Option<Transition> {
        let name = &change.name;
        let Some(entry) = self.objects.entries(Component).get(name) else {
            let trial = self.trials.remove(name);
            let Some((mut trial, deletion)) = trial.zip(change.transition.as_ref()) else { return change.transition };
            self.withdraw(&mut trial, deletion, effects);
            return None;
        };
        let newest = entry.announced_version().filter(|_| entry.is_complete()).cloned();
        let revision = entry.revision.clone();
        let mut trial = self.trials.remove(name);
        if let Some((trial, transition)) = trial.as_mut().zip(change.transition.as_ref()) {
            self.withdraw(trial, transition, effects);
        }
        let Some(newest) = newest else {
            let transition = change.transition.filter(|_| trial.is_none());
            self.trials.extend(trial.map(|trial| (change.name, trial)));
            return transition;
        };
        let (startup, is_news) = (Startup::read(&newest.json), change.transition.is_some());
        let outcome = self.ledger.outcome(Component, name, &revision);
        let is_open = match outcome {
            _ if !startup.needs_trial => false,
            Some(Outcome::Passed) => false,
            _ if is_news || trial.is_some() => true,
            // The Component was in the operator's first list.
            Some(outcome) => change.before.is_none() && *outcome != Outcome::Found,
            None => change.before.is_none() && self.ledger.is_continued,
        };
        let (mut trial, canary) = match trial {
            Some(mut trial) => {
                let canary = is_news.then(|| trial.replace(newest)).flatten();
                (Trial { revision, startup, ..trial }, canary)
            }
            None if is_open => (self.begin(&change, newest, startup, effects), None),
            None => {
                let outcome = if is_news || !startup.needs_trial { Outcome::Passed } else { Outcome::Found };
                self.note(Component, &change, outcome, effects.now);
                return change.transition;
            }
        };
        let has_passed = !is_open || trial.is_known_to_work();
        if let Some(canary) = canary.filter(|it| !has_passed && self.can_try(name, &trial, &it.id, it.connection)) {
            self.send_to_canary(&mut trial, canary.id, canary.connection, effects);
        }
        self.trials.insert(Arc::clone(name), trial);
        self.note(Component, &change, Outcome::Changed, effects.now);
        effects.wakes.insert(Component);
        if has_passed {
            self.pass(name, effects);
        } else {
            self.share_outcome(name, effects);
            self.choose_canaries(effects);
        }
        None
    }

    fn begin(&self, change: &ObjectChange, newest: Arc<ObjectVersion>, startup: Startup, out: &mut Effects) -> Trial {
        let ObjectChange { name, transition, before, .. } = change;
        let revision = self.objects.entries(Component)[name].revision.clone();
        let is_created = transition.as_ref().is_some_and(|transition| transition.old.is_none());
        let mut running = BTreeMap::new();
        for (id, sidecar) in self.sidecars.iter().filter(|_| transition.is_some()) {
            let runs = match before {
                _ if sidecar.has_unresolved(Component, name) => Running::Unknown,
                Some(before) if before.scopes.include(&id.app_id) => Running::Older(Arc::clone(before)),
                None if !is_created || !sidecar.lacks_unannounced(Component, name) => Running::Unknown,
                _ => Running::Nothing,
            };
            running.extend(sidecar.streams(Component).map(|stream| (stream.connection, runs.clone())));
        }
        let recorded = self.ledger.get(Component, name).map(|record| record.revision.clone());
        let former_revision = match before {
            _ if is_created => Some(Revision::default()),
            Some(_) => Some(change.revision.clone()),
            None => recorded,
        };
        let mut trial = Trial {
            newest,
            revision,
            startup,
            former_revision,
            former: before.clone().map(|before| (Arc::clone(&before), Startup::read(&before.json))),
            stage: Stage::Waiting,
            running,
            starters: BTreeMap::new(),
            unfit: BTreeSet::new(),
        };
        if let Some(transition) = transition {
            self.withdraw(&mut trial, transition, out);
        }
        trial
    }

    /// Sends the deletions of a transition, which are never held back.
    fn withdraw(&self, trial: &mut Trial, transition: &Transition, effects: &mut Effects) {
        for (id, stream) in self.component_streams() {
            if let Some((Change::Deleted, last)) = transition.for_app(&id.app_id) {
                // daprd finds what to close by the type, which may have changed.
                let version = match trial.running.insert(stream.connection, Running::Nothing) {
                    Some(Running::Older(older)) => older,
                    _ => Arc::clone(last),
                };
                effects.events.push((stream, Event { change: Change::Deleted, version, at: effects.now }));
            }
        }
    }

    fn component_streams(&self) -> impl Iterator<Item = (&SidecarId, StreamId)> {
        self.sidecars.iter().flat_map(|(id, sidecar)| sidecar.streams(Component).map(move |stream| (id, stream)))
    }

    /// The version on trial, unless the sidecar is out of its scope, or started with a later one that lacks a Secret.
    fn version_to_try(&self, name: &str, id: &SidecarId) -> Option<&Arc<ObjectVersion>> {
        let (name, entry) = self.objects.entries(Component).get_key_value(name)?;
        let is_ahead =
            !entry.is_complete() && self.sidecars.get(id).is_some_and(|it| it.has_unresolved(Component, name));
        entry.announced_to(&id.app_id).filter(|_| !is_ahead)
    }

    /// Whether the sidecar would really start the newest version if it got it.
    fn can_try(&self, name: &str, trial: &Trial, id: &SidecarId, connection: u64) -> bool {
        let may_get_it = self.version_to_try(name, id).is_some();
        let is_change = match trial.running.get(&connection) {
            Some(Running::Newest) | None => false,
            Some(Running::Nothing) => true,
            Some(Running::Older(_) | Running::Unknown) => trial.is_new_to(&id.app_id),
        };
        // Only daprd 1.18 and later watches Resiliencies.
        let is_recent = self.sidecars.get(id).is_some_and(|sidecar| sidecar.has_stream(ApiKind::Resiliency));
        may_get_it && is_change && !trial.unfit.contains(&connection) && (is_recent || !trial.is_of_actor_store())
    }

    /// Whether a reload would cancel the start of a Component in the sidecar, or give it one that has not passed its
    /// trial or may need one once its Secret is fetched. A trial does not count for a sidecar that already has its
    /// version. Nor does it for one whose daprd ignores the change, because that sidecar might wait forever.
    pub(super) fn must_not_reload(&self, id: &SidecarId) -> bool {
        let streams = || self.sidecars.get(id).into_iter().flat_map(|sidecar| sidecar.streams(Component));
        let is_past = |trial: &Trial, connection| {
            trial.running.get(&connection) == Some(&Running::Newest) || trial.unfit.contains(&connection)
        };
        self.objects.entries(Component).iter().filter(|(_, entry)| entry.is_for(&id.app_id)).any(|(name, entry)| {
            let trial = self.trials.get(name).filter(|trial| trial.is_new_to(&id.app_id));
            entry.state == State::Waiting
                || self.initialising.contains_key(name)
                || trial.is_some_and(|trial| !streams().any(|stream| is_past(trial, stream.connection)))
        })
    }

    /// Gives each waiting trial a canary. A sidecar that already is a canary comes first, so that a bad Secret of
    /// several Components makes only one sidecar exit. Next come those of the largest app, which can best spare one.
    pub(super) fn choose_canaries(&mut self, effects: &mut Effects) {
        let waiting = self.trials.iter().filter(|(_, trial)| trial.stage == Stage::Waiting);
        for name in waiting.map(|(name, _)| Arc::clone(name)).collect::<Vec<_>>() {
            let Some(mut trial) = self.trials.remove(&name) else { continue };
            let canaries: BTreeSet<u64> = self.trials.values().filter_map(|it| Some(it.canary()?.connection)).collect();
            let fit =
                self.component_streams().filter(|(id, stream)| self.can_try(&name, &trial, id, stream.connection));
            let rank = |(id, stream): &(&SidecarId, StreamId)| {
                (canaries.contains(&stream.connection), self.pods.count(&id.app_id), Reverse(stream.number))
            };
            if let Some((id, stream)) = fit.max_by_key(rank) {
                self.send_to_canary(&mut trial, id.clone(), stream.connection, effects);
            }
            self.trials.insert(name, trial);
        }
    }

    fn send_to_canary(&mut self, trial: &mut Trial, id: SidecarId, connection: u64, effects: &mut Effects) {
        let streams = self.sidecars.get(&id).into_iter().flat_map(|sidecar| sidecar.streams(Component));
        for stream in streams.filter(|stream| stream.connection == connection) {
            self.send_newest(trial, &id, stream, effects);
        }
        self.note_initialising(trial, effects.now);
        trial.running.insert(connection, Running::Newest);
        trial.starters.remove(&connection);
        trial.stage = Stage::Trying(Canary::new(id, connection, trial.is_of_actor_store(), effects.now));
    }

    fn note_initialising(&mut self, trial: &Trial, now: Uptime) {
        self.initialising.insert(trial.newest.name().into(), now.saturating_add(trial.startup.init_timeout));
    }

    fn send_newest(&self, trial: &Trial, id: &SidecarId, stream: StreamId, effects: &mut Effects) {
        let change = match trial.running.get(&stream.connection) {
            Some(Running::Newest) | None => return,
            Some(Running::Older(_)) => Change::Updated,
            Some(Running::Nothing | Running::Unknown) => Change::Created,
        };
        let newest = self.version_to_try(trial.newest.name(), id);
        effects.events.extend(newest.map(|it| (stream, Event { change, version: Arc::clone(it), at: effects.now })));
    }

    /// Ends a trial, and sends its version to all sidecars that lack it.
    fn pass(&mut self, name: &Arc<str>, effects: &mut Effects) {
        let Some(trial) = self.trials.remove(name) else { return };
        let before = effects.events.len();
        for (id, stream) in self.component_streams() {
            self.send_newest(&trial, id, stream, effects);
        }
        if effects.events.len() > before {
            self.note_initialising(&trial, effects.now);
        }
        if self.ledger.outcome(Component, name, &trial.revision).is_some() {
            self.ledger.note((Component, name), &trial.revision, Outcome::Passed, effects.now);
        }
        self.objects.mark_changed(Component, name, effects.now);
        self.send_deferred(effects);
        effects.wakes.insert(Component);
    }

    fn hold(&mut self, name: &Arc<str>, failure: Arc<str>, effects: &mut Effects) {
        let Some(trial) = self.trials.get_mut(name) else { return };
        trial.stage = Stage::Held(Arc::clone(&failure));
        let (key, uid) = (trial.newest.object.key.clone(), trial.newest.object.uid.clone());
        effects.reports.push(ProblemReport { kind: Component, key, uid, problem: Some(ObjectProblem::Held(failure)) });
        self.share_outcome(name, effects);
    }

    /// Reconciles a trial with the ledger, which has the outcome of the trials of all replicas. A failure on another
    /// replica holds the change only while this trial has no canary, because its own canary may still pass the change.
    pub(super) fn share_outcome(&mut self, name: &Arc<str>, effects: &mut Effects) {
        let Some(trial) = self.trials.get(name) else { return };
        match (self.ledger.outcome(Component, name, &trial.revision).cloned(), &trial.stage) {
            (Some(Outcome::Passed), _) => self.pass(name, effects),
            (Some(Outcome::Failed(failure)), Stage::Waiting) => self.hold(name, failure, effects),
            (Some(Outcome::Found | Outcome::Changed), Stage::Held(failure)) => {
                self.ledger.note((Component, name), &trial.revision, Outcome::Failed(Arc::clone(failure)), effects.now);
            }
            _ => {}
        }
    }

    /// Why the newest version of a Component is held back, if it is.
    pub(super) fn held(&self, kind: ApiKind, name: &str) -> Option<ObjectProblem> {
        match &self.trial(kind, name)?.stage {
            Stage::Held(failure) => Some(ObjectProblem::Held(Arc::clone(failure))),
            Stage::Waiting | Stage::Trying(_) => None,
        }
    }

    pub(super) fn trial(&self, kind: ApiKind, name: &str) -> Option<&Trial> {
        self.trials.get(name).filter(|_| kind == Component)
    }
}
