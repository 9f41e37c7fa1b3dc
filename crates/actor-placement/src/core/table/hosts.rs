//! Decides which hosts the next table lists, as streams open, report actor types and end. The result is kept as the
//! difference from the current table.
//!
//! A *held* host has lost its stream, but stays in the table for a while because it may still run actors. A *queued*
//! stream waits to be admitted to the rounds that send tables. A host with a *long drain* has missed a timeout of a
//! round, and keeps its actors until its calls have ended.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::changes::Change;
use crate::core::command::{Command, EndReason};
use crate::core::dissemination::Dissemination;
use crate::core::moment::Moment;
use crate::core::sidecar::absences::{Absence, SidecarName};
use crate::core::sidecar::bounds::{Bounds, Excess, STREAMS_OF_HOST};
use crate::core::sidecar::host::Entry;
use crate::core::sidecar::protocol::Protocol;
use crate::core::sidecar::stream::{Stage, Stream, StreamId};

impl Dissemination {
    pub(in crate::core) fn open(&mut self, now: Moment, id: StreamId, stream: Stream, out: &mut Vec<Command>) {
        if self.enter(now, id, &stream, out) {
            // A sidecar opens a new stream only after all its actor calls have ended.
            self.holds.remove(&stream.host.name);
            self.draining_hosts.end(&stream.host.name);
            self.insert(now, id, stream);
        }
    }

    /// Checks whether a new stream may join the namespace, and ends older streams of the same sidecar. Returns false
    /// and ends the new stream if another app has its host name, a size limit is exceeded, or its protocol cannot be
    /// used in this namespace.
    pub(in crate::core) fn enter(
        &mut self,
        now: Moment,
        id: StreamId,
        stream: &Stream,
        out: &mut Vec<Command>,
    ) -> bool {
        let host = &stream.host;
        if let Some(other) = self.streams.namesake(stream) {
            let (name, by) = (host.name.clone(), other.host.id.clone());
            out.push(Command::End { streams: vec![id], reason: EndReason::NameTaken { name, by } });
            return false;
        }
        let older = self.streams.of_sidecar(host, stream.sidecar_version);
        if !older.is_empty() {
            for older in &older {
                self.forget(*older);
            }
            out.push(Command::End { streams: older, reason: EndReason::Superseded });
        }
        // Only test clients share a host name.
        let sharing = if stream.sidecar_version.is_sidecar() { 0 } else { self.streams.of_host(&host.name).len() };
        let room = Excess::check("streams of this host name", sharing + 1, STREAMS_OF_HOST)
            .and_then(|()| self.streams.load().check(host, self.holds.table_bytes_beside(&host.name), &self.bounds()));
        let reason = match room {
            Ok(()) if self.negotiate(now, stream.sidecar_version, out) => return true,
            Ok(()) => EndReason::OtherProtocol,
            Err(excess) => EndReason::Excess(excess),
        };
        out.push(Command::End { streams: vec![id], reason });
        self.recheck(now, &host.name);
        false
    }

    /// The size limits of this namespace, given the tables of all others.
    fn bounds(&self) -> Bounds {
        self.settings.bounds.beside(self.other_tables)
    }

    pub(in crate::core) fn insert(&mut self, now: Moment, id: StreamId, stream: Stream) {
        let name = stream.host.name.clone();
        self.unlocks.connected(now, id, &name);
        self.absences.end(&stream);
        self.streams.insert(id, stream);
        self.recheck(now, &name);
    }

    /// Handles a sidecar's report of its actor types. Ends the stream if they exceed a size limit.
    pub(in crate::core) fn report(
        &mut self,
        now: Moment,
        id: StreamId,
        mut entities: Vec<Arc<str>>,
        out: &mut Vec<Command>,
    ) {
        entities.sort_unstable();
        entities.dedup();
        let Some(stream) = self.streams.get(&id).filter(|stream| stream.host.entities != entities) else { return };
        let (name, admitted) = (stream.host.name.clone(), stream.stage == Stage::Admitted);
        // daprd subscribes to the reminders of the types that it hosts at the moment of an UNLOCK. If it gets types
        // back after its last UNLOCK, it needs another round, even if the table never lost them.
        let needs_unlock = admitted
            && stream.locked.is_none()
            && stream.sidecar_version.is_sidecar()
            && entities.iter().any(|name| stream.host.entities.binary_search(name).is_err());
        let (held_bytes, bounds) = (self.holds.table_bytes_beside(&name), self.bounds());
        if let Err(excess) = self.streams.retype(id, entities, held_bytes, &bounds) {
            return self.end(now, vec![id], EndReason::Excess(excess), out);
        }
        self.recheck(now, &name);
        if needs_unlock && !self.changes.contains_key(&name) {
            self.pacing.changed(now);
            self.changes.insert(name.clone(), Change { since: now, left: None, grows: true });
        }
        if admitted && self.changes.contains_key(&name) {
            self.pacing.skip_window();
        }
    }

    /// Removes a stream that has ended, without holding its host.
    pub(in crate::core) fn close(&mut self, now: Moment, id: StreamId) {
        let Some(stream) = self.forget(id) else { return };
        self.note_absence(now, &stream);
        let joining = stream.stage == Stage::Queued && !stream.host.entities.is_empty();
        // With `--disseminate-coalesce-window`, upstream runs a round even if the stream that it was for has ended
        // meanwhile, and its test clients wait for that round.
        if joining && self.pacing.has_window() {
            self.pacing.force();
        }
        self.recheck(now, &stream.host.name);
    }

    /// Removes a stream from the namespace and from the running round. The caller must update the pending changes.
    pub(in crate::core) fn forget(&mut self, id: StreamId) -> Option<Stream> {
        let stream = self.streams.remove(id)?;
        self.unlocks.disconnected(id, &stream.host.name);
        self.round.forget(id, stream.sidecar_version);
        self.round.v116.remove(&id);
        Some(stream)
    }

    pub(in crate::core) fn expire_holds(&mut self, now: Moment) {
        while let Some(name) = self.holds.expire(now) {
            self.recheck(now, &name);
        }
    }

    /// The entry that the next table should have for this host, from its newest stream with actor types or else from
    /// its hold. Queued streams count only if `with_queued` is true. During a long drain, the host keeps the entry by
    /// which it began its calls.
    pub(in crate::core) fn desired(&self, name: &Arc<str>, with_queued: bool) -> Option<Entry> {
        if let Some(entry) = self.draining_hosts.entry(name) {
            return Some(entry.clone());
        }
        let ids = self.streams.of_host(name).iter().rev();
        let mut streams = ids.map(|id| &self.streams[id]).filter(|s| with_queued || s.stage == Stage::Admitted);
        streams.find_map(|s| s.host.entry()).or_else(|| self.holds.get(name).map(|h| h.entry.clone()))
    }

    /// Whether hosts may join the table or gain actor types now, apart from the types of held hosts. They may not while
    /// UNLOCKs are deferred until a daprd 1.16 has drained its calls, because the waits of successive rounds would then
    /// add up for a 1.16 sidecar.
    pub(in crate::core) fn may_grow(&self) -> bool {
        self.unlocks.deferred().next().is_none()
    }

    /// Whether this host has reported an actor type that it cannot get yet, because a held host has that type.
    pub(in crate::core) fn waits_for_hold(&self, name: &Arc<str>) -> bool {
        !self.holds.is_empty()
            && self.desired(name, true).is_some_and(|wanted| self.holds.forbids(&wanted, self.tables.host(name)))
    }

    /// Whether a round would now give this host any of the actor types that it has reported but not got yet. If one of
    /// them is frozen, because a held host has it, the host gets the others meanwhile only if its stream is admitted.
    pub(in crate::core) fn can_grow(&self, name: &Arc<str>) -> bool {
        let gains_others = || {
            let wanted = self.desired(name, false);
            let allowed = wanted.and_then(|wanted| self.tables.narrowed(name, wanted, |it| self.holds.freezes(it)));
            allowed.is_some_and(|allowed| is_new(&allowed, self.tables.host(name)))
        };
        self.may_grow() && (!self.waits_for_hold(name) || gains_others())
    }

    /// Compares a host with its entry in the current table, and records or clears its pending change. If the host is
    /// gone, so is its long drain.
    pub(in crate::core) fn recheck(&mut self, now: Moment, name: &Arc<str>) {
        if self.streams.of_host(name).is_empty() && !self.holds.contains_key(name) {
            self.draining_hosts.end(name);
        }
        let desired = self.desired(name, true);
        let current = self.tables.host(name);
        let grows = desired.as_ref().is_some_and(|desired| is_new(desired, current));
        let departs = current.is_some_and(|c| c.gains_over(desired.as_ref()));
        if !grows && !departs {
            self.changes.remove(name);
            return;
        }
        let known = self.changes.get(name).copied();
        if known.is_none_or(|c| c.left.is_none() && departs) {
            self.pacing.changed(now);
        }
        let since = known.map_or(now, |c| c.since);
        let left = departs.then(|| known.and_then(|c| c.left).unwrap_or(now));
        self.changes.insert(name.clone(), Change { since, left, grows });
    }

    /// Records the sidecar of a stream that was just removed as absent, unless its host has another stream. Only
    /// sidecars of the hash ring protocol are recorded. The operator uses absences to find sidecars that do not
    /// reconnect.
    pub(in crate::core) fn note_absence(&mut self, now: Moment, stream: &Stream) {
        let (host, version) = (&stream.host, stream.sidecar_version);
        if version.is_sidecar() && version.protocol() == Protocol::Ring && self.streams.of_host(&host.name).is_empty() {
            self.absences.begin(now, (host.id.clone(), host.name.clone()), &host.entities, host.leased);
        }
        self.absences.trim(now, self.streams.len() + self.holds.len());
    }

    pub fn absences(&self, now: Moment) -> impl Iterator<Item = Absence<'_>> {
        let hosted = LazyCell::new(|| {
            let connected =
                self.tables.current().hosts.iter().filter(|(name, _)| !self.streams.of_host(name).is_empty());
            connected.flat_map(|(_, entry)| &entry.entities).collect::<BTreeSet<_>>()
        });
        self.absences.remembered(now, move |name, kind| self.tables.host(name).is_none() && hosted.contains(kind))
    }

    /// Whether the table lists actor types that their host no longer runs.
    pub fn has_departures(&self) -> bool {
        self.changes.oldest_departure().is_some()
    }

    pub fn has_streams(&self) -> bool {
        !self.streams.is_empty()
    }

    pub fn is_connected(&self, (app_id, name): &SidecarName) -> bool {
        self.streams.of_host(name).iter().any(|id| self.streams[id].host.id == *app_id)
    }
}

/// Whether `wanted` has more actor types than `current`, or another lease flag. The flag needs a new table, because it
/// tells the next leader how long to hold the host.
fn is_new(wanted: &Entry, current: Option<&Entry>) -> bool {
    wanted.gains_over(current) || current.is_some_and(|current| current.leased != wanted.leased)
}
