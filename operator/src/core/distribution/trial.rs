//! The *trial* of a new or changed Component. daprd exits if such a Component does not start, so the change goes to one
//! [`Canary`] first, and the other running sidecars keep what they have until it has *passed*.
//!
//! A starting sidecar always gets the newest version. The change also passes if such a sidecar loads it and keeps
//! running. Sidecars are identified by the number of their connection here, because several may share an address.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use identity::AppId;

use super::canary::Canary;
use super::object_version::ObjectVersion;
use super::revision::{Difference, Revision};
use super::sidecars::SidecarId;
use crate::core::Uptime;
use crate::core::encoding::startup::Startup;

/// The time beyond `initTimeout` in which a sidecar closes the former version, and ends its stream after a failure.
pub const MARGIN: Duration = Duration::from_secs(3);

/// The version of the Component that a sidecar runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Running {
    /// It may have any version, because another replica has served it.
    Unknown,
    Nothing,
    Older(Arc<ObjectVersion>),
    Newest,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stage {
    /// There is no canary, because no connected sidecar would initialize the new version if it got it.
    Waiting,
    Trying(Canary),
    /// The change is withheld from running sidecars, because a canary of this replica or another has exited. Contains
    /// the message for the Component's author.
    Held(Arc<str>),
}

#[derive(Debug)]
pub struct Trial {
    pub newest: Arc<ObjectVersion>,
    pub revision: Revision,
    pub startup: Startup,
    /// The revision before the trial, if it is known.
    pub former_revision: Option<Revision>,
    /// The version before the trial, if this process has served one.
    pub former: Option<(Arc<ObjectVersion>, Startup)>,
    pub stage: Stage,
    /// What each connection's sidecar runs. One that has connected during the trial is missing until it lists, because
    /// it may be starting, and an event could then collide with its first list.
    pub running: BTreeMap<u64, Running>,
    /// The sidecars that have started during the trial, by connection, with the time of their list.
    pub starters: BTreeMap<u64, (SidecarId, Uptime)>,
    /// The connections of sidecars that ignore the change.
    pub unfit: BTreeSet<u64>,
}

impl Trial {
    /// Makes `newest` the version on trial. Returns the canary of the previous one, if that is still connected.
    pub fn replace(&mut self, newest: Arc<ObjectVersion>) -> Option<Canary> {
        let older = std::mem::replace(&mut self.newest, newest);
        for running in self.running.values_mut().filter(|running| **running == Running::Newest) {
            *running = Running::Older(Arc::clone(&older));
        }
        match std::mem::replace(&mut self.stage, Stage::Waiting) {
            Stage::Trying(canary) if canary.lost.is_none() => Some(canary),
            Stage::Trying(_) | Stage::Waiting | Stage::Held(_) => None,
        }
    }

    /// Whether the former version is known, and has the same *settings* as the newest one: its `spec` and `auth`.
    fn has_former_settings(&self) -> bool {
        self.former.as_ref().is_some_and(|(_, former)| former.settings == self.startup.settings)
    }

    /// Whether the app has not run these settings before.
    pub fn is_new_to(&self, app: &AppId) -> bool {
        !self.has_former_settings() || self.former.as_ref().is_some_and(|(former, _)| !former.scopes.include(app))
    }

    /// Whether there is nothing to try, because every app in scope has run these settings, as after an undo.
    pub fn is_known_to_work(&self) -> bool {
        let scopes = &self.newest.scopes;
        self.has_former_settings() && self.former.as_ref().is_some_and(|(it, _)| it.scopes.and(scopes) == *scopes)
    }

    pub fn is_of_actor_store(&self) -> bool {
        self.startup.is_actor_store || self.former.as_ref().is_some_and(|(_, former)| former.is_actor_store)
    }

    pub fn canary(&self) -> Option<&Canary> {
        if let Stage::Trying(canary) = &self.stage { Some(canary) } else { None }
    }

    pub fn has_canary_survived(&self, now: Uptime) -> bool {
        let time = self.startup.init_timeout.saturating_add(MARGIN);
        self.canary().is_some_and(|it| it.lost.is_none() && !it.may_ignore && now.saturating_sub(it.since) >= time)
    }

    /// Forgets a sidecar whose stream has ended.
    pub fn disconnect(&mut self, connection: u64, now: Uptime) {
        self.running.remove(&connection);
        self.starters.remove(&connection);
        self.unfit.remove(&connection);
        if let Stage::Trying(canary) = &mut self.stage
            && canary.connection == connection
        {
            canary.lost.get_or_insert(now);
        }
    }

    /// The message about the `exit` of the canary in `pod`. `others` names the other Components that it was trying.
    pub fn failure(&self, pod: &str, exit: &str, others: &[&str]) -> String {
        let (change, undo) = match self.former_revision.as_ref().map(|former| self.revision.since(former)) {
            Some(Difference::Created) => ("this new Component".into(), "delete it"),
            Some(Difference::Secrets(names)) if !names.is_empty() => {
                (format!("a change of the Secret {}", names.join(" and ")), "restore the former value")
            }
            Some(Difference::Edited(generation)) => {
                (format!("generation {generation} of this Component"), "apply the former manifest")
            }
            Some(Difference::Secrets(_)) | None => {
                ("the last change of this Component or its Secrets".into(), "restore the former state")
            }
        };
        let others = others.first().map(|other| format!(", and also a change of {other}")).unwrap_or_default();
        format!(
            "The sidecar of the pod {pod} {exit} after it got {change}{others}. The other running sidecars do not get \
             the change, but starting ones do. Correct it, or {undo}"
        )
    }
}
