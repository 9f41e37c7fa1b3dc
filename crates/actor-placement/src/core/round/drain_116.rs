//! Defers the UNLOCK of hosts that gain actors from a daprd 1.16 sidecar.
//!
//! A *round* sends a new table to the sidecars by LOCK, UPDATE and UNLOCK. After a LOCK, a 1.16 sidecar lets its
//! running actor calls (*turns*) continue for up to 2 s, and never reports that they have ended. So a host that gains
//! its actors is unlocked only after that time, and no actor runs twice. All other hosts get their UNLOCK at once. The
//! next round may start meanwhile, and then includes the hosts that are still locked
//! (docs/compatibility/placement.md#turns-that-116-still-runs).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::phase::Phase;
use crate::core::dissemination::Dissemination;
use crate::core::moment::Moment;
use crate::core::sidecar::host::SidecarVersion;
use crate::core::sidecar::stream::StreamId;
use crate::core::table::versions::Hosts;

/// Until when 1.16 sidecars may still run calls of one actor type.
struct Turns {
    until: Moment,
    /// Whether a 1.16 sidecar stops hosting the type in this round, so that every remaining host of the type gains some
    /// of its actors.
    given_up: bool,
}

impl Turns {
    fn until(until: Moment) -> Self {
        Self { until, given_up: false }
    }
}

impl Dissemination {
    /// Defers the UNLOCK of each host that gains actors from a 1.16 sidecar. `after` has the hosts of the table that
    /// the running round is about to send.
    pub(in crate::core) fn defer_unlocks(&mut self, after: &Hosts) {
        let before = self.tables.current().clone();
        let turns = self.running_turns(&before.hosts, after);
        if turns.is_empty() {
            return;
        }
        for (name, entry) in after {
            let had = before.hosts.get(name).filter(|had| had.id == entry.id && had.port == entry.port);
            let new = |entity| !had.is_some_and(|had| had.hosts(entity));
            let gained = |entity| turns.get(entity).filter(|turns| turns.given_up || new(entity));
            let Some(until) = entry.entities.iter().filter_map(gained).map(|turns| turns.until).max() else { continue };
            let streams = self.streams.of_host(name);
            for id in streams.iter().filter(|id| self.streams[id].sidecar_version.is_sidecar()) {
                self.unlocks.defer(*id, until);
            }
            if streams.is_empty() {
                self.unlocks.defer_absent(name.clone(), until);
            }
        }
        let given_up = turns.into_iter().filter(|(_, turns)| turns.given_up);
        self.unlocks.remember_given_up(given_up.map(|(name, turns)| (name, turns.until)));
    }

    /// The actor types whose calls may still run on a 1.16 sidecar of this round, or on one that stopped hosting the
    /// type shortly before.
    fn running_turns(&mut self, before: &Hosts, after: &Hosts) -> BTreeMap<Arc<str>, Turns> {
        let remembered = self.unlocks.given_up(self.round.phase_started).iter();
        let mut turns: BTreeMap<_, _> = remembered.map(|(name, until)| (name.clone(), Turns::until(*until))).collect();
        let until = self.round.v116_locked + self.settings.limits.v116_drain;
        for name in self.round.v116.iter().map(|id| &self.streams[id].host.name) {
            let keeps = after.get(name);
            for entity in before.get(name).iter().flat_map(|entry| &entry.entities) {
                let turns = turns.entry(entity.clone()).or_insert(Turns::until(until));
                turns.until = until;
                turns.given_up |= !keeps.is_some_and(|entry| entry.hosts(entity));
            }
        }
        turns
    }

    /// Lets the round finish without the streams that stay locked. A 1.16 sidecar among them is recorded as
    /// being owed an UNLOCK, which it must get before its next LOCK.
    pub(in crate::core) fn leave_locked(&mut self, deferred: Vec<StreamId>) {
        for id in deferred {
            let sidecar_version = self.streams[&id].sidecar_version;
            self.round.forget(id, sidecar_version);
            if sidecar_version == SidecarVersion::V116 {
                self.round.v116.remove(&id);
                self.unlocks.owe(id, self.round.started);
            }
        }
    }

    pub(in crate::core) fn deferred_unlock_deadline(&self) -> Option<Moment> {
        self.unlocks.first_deferred().filter(|_| self.round.phase == Phase::Idle)
    }
}
