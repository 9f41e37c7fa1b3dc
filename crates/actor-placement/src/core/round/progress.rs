//! Moves a namespace through its *rounds*, which send a new table to the sidecars by LOCK, UPDATE and UNLOCK. Decides
//! when a round starts, when a phase is complete, and what happens to streams that acknowledge too late.
//!
//! - A *queued* stream waits to be admitted to rounds. A *stale* one is queued, and may use an outdated table.
//! - A *held* host has lost its stream, but stays in the table because it may still run actors.
//! - An UNLOCK is *deferred* while a 1.16 sidecar may still run actors that the host gains. It is *owed* to a 1.16
//!   sidecar that is still locked from an earlier round.
//! - A host with a *long drain* has missed a timeout, and keeps its actors until its calls have ended.
//! - A *forced* round starts even if the table does not change.
//!
//! Version numbers such as 1.16 are those of the sidecar, daprd.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Round;
use super::phase::Phase;
use crate::core::command::{Command, EndReason, LedgerRecord, Order};
use crate::core::dissemination::Dissemination;
use crate::core::event::Cut;
use crate::core::moment::Moment;
use crate::core::sidecar::host::{Entry, SidecarVersion};
use crate::core::sidecar::stream::{BlockedTypes, Installed, Stage, Stream, StreamId};
use crate::core::table::Table;
use crate::core::table::records::HostChange;
use crate::core::table::versions::Header;

impl Dissemination {
    /// Acts on expired deadlines. Only [`Event::Tick`](crate::core::Event::Tick) does this, so that acknowledgements
    /// that arrived in time are read first.
    pub(in crate::core) fn expire(&mut self, now: Moment, out: &mut Vec<Command>) {
        self.expire_holds(now);
        self.expire_long_drains(now, out);
        self.expire_limits(now, out);
        self.expire_owed_unlocks(now, out);
    }

    /// Advances until the next step needs an acknowledgement, a commit or time.
    pub(in crate::core) fn advance(&mut self, now: Moment, out: &mut Vec<Command>) {
        loop {
            self.unlock_between_rounds(now, out);
            let done = self.round.is_acknowledged();
            let moved = match self.round.phase {
                Phase::Idle => self.leave_idle(now, out),
                Phase::Lock if done => self.propose_table(now, out),
                Phase::Update if done => self.unlock(now, out),
                Phase::Unlock if done => self.finish(now, out),
                Phase::Lock | Phase::Commit | Phase::Update | Phase::Unlock => false,
            };
            if !moved {
                return;
            }
        }
    }

    /// Unlocks the streams that the last round left locked, once the drains that they wait for are over. Does nothing
    /// during a round, because the streams then wait for that round's UNLOCK.
    fn unlock_between_rounds(&mut self, now: Moment, out: &mut Vec<Command>) {
        if self.round.phase != Phase::Idle {
            return;
        }
        let mut due = self.unlocks.expire(now);
        if self.draining_hosts.take_ended() {
            due = self.streams.keys().copied().filter(|id| !self.unlocks.is_deferred(*id)).collect();
            self.record_settled(out);
        }
        due.retain(|id| self.streams.get(id).is_some_and(|stream| stream.locked.is_some()));
        if !due.is_empty() {
            let running = self.running();
            due.retain(|id| !running.keeps_locked(*id));
            self.unlock_streams(due, out);
        }
    }

    /// When the next round should start, given the oldest pending change that may be applied now. `None` if no round is
    /// needed.
    fn due(&self) -> Option<Moment> {
        self.pacing.due(self.changes.oldest(|name| self.can_grow(name)), self.changes.oldest_departure())
    }

    /// Whether no round may start yet, because a host that could not take part may use a table that this leader does
    /// not know. Such a host is held, or is stale and waits for a deferred UNLOCK.
    fn must_await_hosts(&self) -> bool {
        self.tables.has_unknown_predecessor()
            && (!self.holds.is_empty() || self.streams.stale().iter().any(|id| self.must_wait(*id)))
    }

    /// Whether the next round must wait until the proposed table is committed. A forced round does not wait, because
    /// sidecars may be locked and need its UNLOCK.
    fn must_await_commit(&self) -> bool {
        self.tables.is_proposing() && !self.pacing.is_forced()
    }

    /// Whether this stream cannot be admitted yet, because its UNLOCK is deferred. A 1.16 sidecar that is owed an
    /// UNLOCK does not wait, because it must get that before it unlocks itself.
    fn must_wait(&self, id: StreamId) -> bool {
        self.unlocks.is_deferred(id) && !self.unlocks.owes(id)
    }

    /// Between rounds, the time at which to start the next round or to admit queued streams.
    pub(in crate::core) fn idle_deadline(&self) -> Option<Moment> {
        if self.must_await_hosts() || self.must_await_commit() {
            return None;
        }
        let admission =
            || (!self.streams.queued().is_empty()).then(|| self.admission_throttle.due().unwrap_or_default());
        let due = self.due().or_else(admission)?;
        // A queued stream that cannot be admitted yet waits for an event, not for a time.
        if due == Moment::default() && self.pacing.open_window().is_none() {
            return None;
        }
        Some(self.pacing.open_window().map_or(due, |window| window.max(due)))
    }

    /// Starts a round if one is due. If none is needed, sends the current table to queued streams. Returns whether it
    /// did either.
    fn leave_idle(&mut self, now: Moment, out: &mut Vec<Command>) -> bool {
        if self.must_await_hosts() || self.must_await_commit() {
            return false;
        }
        let may_enter = !self.streams.queued().is_empty()
            && self.admission_throttle.may_enter(now, self.streams.load().table_bytes());
        let is_ledger_wrong = self.tables.is_ledger_wrong() || !self.is_protocol_recorded();
        if !self.tables.is_settled() || is_ledger_wrong || (may_enter && self.has_queued_for_round()) {
            self.pacing.force();
        }
        if self.pacing.must_wait(now) {
            return false;
        }
        match self.due() {
            Some(due) if due <= now => {
                self.start(now, out);
                true
            }
            Some(_) => false,
            None => may_enter && self.push_to_queued(out),
        }
    }

    /// Whether a queued stream that could join needs a full round, even if the table already lists it. One of
    /// upstream's test clients with actor types expects a LOCK, and acknowledges it before it gets a table. A sidecar
    /// that must stay locked for a long drain cannot be sent the table together with its UNLOCK.
    fn has_queued_for_round(&self) -> bool {
        let running = self.running();
        let needs_round = |id: StreamId| match &self.streams[&id] {
            stream if stream.sidecar_version == SidecarVersion::OpLess => !stream.host.entities.is_empty(),
            _ => running.keeps_locked(id),
        };
        self.streams.queued().iter().any(|id| needs_round(*id) && self.may_join(*id))
    }

    /// Whether the stream can join a round or get the current table now.
    fn may_join(&self, id: StreamId) -> bool {
        if self.must_wait(id) || !self.is_protocol_settled() {
            return false;
        }
        let host = &self.streams[&id].host;
        if self.tables.is_removing(&host.name) {
            // The table that Raft is committing lacks this host. So the next leader may not know it, and would not wait
            // until it is locked.
            return false;
        }
        let known = self.tables.host(&host.name);
        let may_have =
            |entry: Entry| !entry.gains_over(known) || (self.may_grow() && !self.holds.forbids(&entry, known));
        self.streams.stale().contains(&id) || host.entry().is_none_or(may_have)
    }

    /// Admits all queued streams that may join now, other than those in `except`, and returns them.
    fn admit(&mut self, except: &BTreeSet<StreamId>) -> Vec<StreamId> {
        let joining = self.streams.queued().difference(except).copied().filter(|id| self.may_join(*id));
        let joining: Vec<_> = joining.collect();
        for id in &joining {
            self.streams.admit(id);
        }
        joining
    }

    /// Sends LOCK, the current table and UNLOCK to queued streams, without a round, because the table does not change.
    /// Returns whether any stream was admitted.
    fn push_to_queued(&mut self, out: &mut Vec<Command>) -> bool {
        // Admitted streams get their UNLOCK at once here, so streams with a deferred UNLOCK stay queued.
        let deferred = self.unlocks.deferred().collect();
        let streams = self.admit(&deferred);
        if streams.is_empty() {
            return false;
        }
        let table = self.tables.current().clone();
        let version = table.version;
        self.send(self.without_lock(&streams), Order::Lock(version), out);
        self.send_types(&streams, out);
        for id in &streams {
            self.unlocks.sent(*id);
            if let Some(stream) = self.streams.get_mut(id) {
                stream.pushed_version = Some(version);
                stream.table = Some(version);
                stream.installed = Installed::Table(table.clone());
                stream.early_acks = 0;
                stream.blocked_types = BlockedTypes::None;
            }
        }
        self.send(streams.clone(), Order::Update(table), out);
        self.send(streams, Order::Unlock(version), out);
        true
    }

    fn start(&mut self, now: Moment, out: &mut Vec<Command>) {
        self.admit(&BTreeSet::new());
        self.version = self.version.max(self.version_floor) + 1;
        self.pacing.started();
        let version = self.version;
        let mut members = Vec::new();
        for (id, stream) in self.streams.all_mut().filter(|(_, s)| s.stage == Stage::Admitted) {
            stream.in_round = true;
            stream.locked = Some(version);
            stream.pushed_version = None;
            members.push(*id);
        }
        self.round = Round::start(now, members.len());
        self.round.v116 =
            members.iter().filter(|id| self.streams[id].sidecar_version == SidecarVersion::V116).copied().collect();
        self.expect_acks();
        self.send(self.without_lock(&members), Order::Lock(version), out);
        self.announce_new_types(out);
    }

    /// Filters out 1.16 sidecars that still need an UNLOCK. They count LOCKs and UNLOCKs, and would stay blocked after
    /// a second LOCK.
    fn without_lock(&self, streams: &[StreamId]) -> Vec<StreamId> {
        streams.iter().filter(|id| !self.unlocks.owes(**id)).copied().collect()
    }

    /// Registers the streams whose acknowledgement the new phase waits for. Test clients that acknowledged in advance
    /// and hosts with a long drain are left out. 1.16 sidecars are waited for only until the LOCK is delivered, and not
    /// at all if they are locked already.
    fn expect_acks(&mut self) {
        let is_lock = self.round.phase == Phase::Lock;
        for (id, stream) in self.streams.all_mut().filter(|(_, s)| s.in_round) {
            let early = stream.sidecar_version == SidecarVersion::OpLess && stream.early_acks > 0;
            if early {
                stream.early_acks -= 1;
            }
            let acknowledges = stream.sidecar_version != SidecarVersion::V116 || (is_lock && !self.unlocks.owes(*id));
            if !early && acknowledges && !self.draining_hosts.contains(&stream.host.name) {
                self.round.wait_for(*id, stream.sidecar_version);
            } else if is_lock {
                stream.lock_acked = self.version;
            }
        }
    }

    pub(super) fn send(&self, streams: Vec<StreamId>, order: Order, out: &mut Vec<Command>) {
        debug_assert!(order.version() <= self.version);
        if !streams.is_empty() {
            out.push(Command::Send { streams, order });
        }
    }

    /// Computes the next table and proposes it to Raft, after all LOCKs are acknowledged. Returns false if the round
    /// must now wait for the commit. Instead of proposing, it abandons the round if no table is safe, or sends an
    /// unreplicated table if Raft is still committing the previous one.
    fn propose_table(&mut self, now: Moment, out: &mut Vec<Command>) -> bool {
        if self.no_table_is_safe() {
            self.abandon_round();
            return true;
        }
        self.round.enter(Phase::Commit, now);
        self.pacing.locked(self.round.lock_took());
        let changes = self.host_changes();
        if self.tables.is_proposing() {
            // Raft has not committed the previous table, and the sidecars are locked. They get an interim table, which
            // is not replicated.
            let changed = changes.iter().map(|(name, _)| name.clone()).collect();
            let table = self.tables.interim(self.version, changes);
            self.send_table(now, table, changed, out);
            return true;
        }
        let header =
            Header { version: self.version, protocol: self.protocol, has_long_drain: !self.draining_hosts.is_empty() };
        let records = self.tables.propose(now, header, changes, self.settings.bounds.record_bytes);
        out.extend(records.into_iter().map(Command::Propose));
        false
    }

    /// Differences between the current table and the next one.
    fn host_changes(&self) -> Vec<HostChange> {
        let may_grow = self.next_table_may_grow();
        let is_frozen = |actor_type: &Arc<str>| !may_grow || self.holds.freezes(actor_type);
        let mut names: BTreeSet<_> = self.changes.keys().cloned().collect();
        if !may_grow || !self.holds.is_empty() {
            names.extend(self.tables.grown());
        }
        let change = |name: Arc<str>| {
            let before = self.tables.host(&name);
            let wanted = if self.has_stale_stream(&name) { before.cloned() } else { self.desired(&name, false) };
            let entry = wanted.and_then(|wanted| self.tables.narrowed(&name, wanted, is_frozen));
            (entry.as_ref() != before).then_some((name, entry))
        };
        names.into_iter().filter_map(change).collect()
    }

    /// Handles the commit of one record of the proposed table. After the last record, the table is sent to the streams
    /// of the round, or discarded if the round was or must be abandoned.
    pub(in crate::core) fn committed(&mut self, now: Moment, version: u64, out: &mut Vec<Command>) {
        let Some(proposal) = self.tables.replicated(version) else { return };
        let is_awaited = self.round.phase == Phase::Commit && version == self.version;
        if is_awaited && !self.round.doubtful {
            return self.send_table(now, proposal.table, proposal.names, out);
        }
        self.tables.discard(proposal);
        if is_awaited {
            self.abandon_round();
        }
    }

    /// Starts the UPDATE phase by sending `table` to the streams of the round. `changed` names the hosts whose entries
    /// may differ from the previous table.
    fn send_table(&mut self, now: Moment, table: Arc<Table>, mut changed: Vec<Arc<str>>, out: &mut Vec<Command>) {
        self.defer_unlocks(&table.hosts);
        self.tables.replace(table);
        changed.extend(self.changes.keys().cloned());
        for name in &changed {
            self.recheck(now, name);
        }
        self.round.enter(Phase::Update, now);
        self.expect_acks();
        let members = self.members();
        self.send_types(&members, out);
        self.send(members, Order::Update(self.tables.current().clone()), out);
    }

    /// Sends the actor types without hosts to 1.18 sidecars that may have types blocked by an earlier stream
    /// (docs/compatibility/placement.md#actor-types-that-stay-blocked).
    fn send_types(&mut self, streams: &[StreamId], out: &mut Vec<Command>) {
        let mut unsure = Vec::new();
        for id in streams {
            if let Some(stream) = self.streams.get_mut(id).filter(|s| s.blocked_types == BlockedTypes::Possible) {
                stream.blocked_types = BlockedTypes::ClearSent;
                unsure.push(*id);
            }
        }
        self.send(unsure, Order::Types(self.tables.current().clone()), out);
    }

    fn members(&self) -> Vec<StreamId> {
        self.streams.iter().filter(|(_, s)| s.in_round).map(|(id, _)| *id).collect()
    }

    fn unlock(&mut self, now: Moment, out: &mut Vec<Command>) -> bool {
        self.tables.settle();
        self.record_settled(out);
        self.round.enter(Phase::Unlock, now);
        self.expect_acks();
        let running = self.running();
        let is_too_early = |id: &StreamId| self.unlocks.is_too_early(now, *id) || running.keeps_locked(*id);
        let (deferred, locked) = self.members().into_iter().partition(is_too_early);
        self.leave_locked(deferred);
        self.unlock_streams(locked, out);
        true
    }

    /// Proposes the Raft record from which the next leader learns that every host uses the current table, if that is
    /// so.
    fn record_settled(&self, out: &mut Vec<Command>) {
        // `Settled` for an interim table would be ignored, and on a slow disk it would delay the commit of the next
        // table.
        if self.tables.is_settled() && self.tables.is_replicated() && self.draining_hosts.is_empty() {
            out.push(Command::Propose(LedgerRecord::Settled { version: self.tables.version() }));
        }
    }

    /// Sends UNLOCK to each of these streams that is still locked, so that none gets it twice.
    pub(in crate::core) fn unlock_streams(&mut self, streams: Vec<StreamId>, out: &mut Vec<Command>) {
        let version = self.version;
        let mut owed = Vec::new();
        for id in streams {
            self.round.v116.remove(&id);
            self.unlocks.sent(id);
            if let Some(stream) = self.streams.get_mut(&id).filter(|s| s.locked.is_some()) {
                stream.locked = None;
                stream.table = Some(version);
                stream.installed = Installed::Table(self.tables.current().clone());
                if stream.blocked_types == BlockedTypes::Cleared {
                    stream.blocked_types = BlockedTypes::None;
                }
                owed.push(id);
            }
        }
        self.send(owed, Order::Unlock(version), out);
    }

    fn finish(&mut self, now: Moment, out: &mut Vec<Command>) -> bool {
        self.round.enter(Phase::Idle, now);
        out.push(Command::Finished(self.round.summary(self.version)));
        self.end_round();
        self.pacing.finished(now);
        true
    }

    pub(in crate::core) fn end_round(&mut self) {
        self.round = Round::default();
        for (_, stream) in self.streams.all_mut() {
            stream.in_round = false;
            if stream.blocked_types != BlockedTypes::None && stream.locked.is_none() {
                stream.blocked_types = BlockedTypes::Possible;
            }
        }
    }

    /// Handles the streams that have timed out. Those whose hosts may still run actors begin a long drain, and the
    /// round starts again, unless they are 1.16 sidecars or the drain limit is zero. The others are ended, and the
    /// round continues without them. Abandons the round if Raft's commit has timed out.
    fn expire_limits(&mut self, now: Moment, out: &mut Vec<Command>) {
        if self.round.phase == Phase::Idle {
            return;
        }
        let limits = self.settings.limits;
        if self.round.commit_deadline(&limits).is_some_and(|deadline| deadline <= now) {
            return self.abandon_round();
        }
        let (phase, version) = (self.round.phase, self.version);
        let (mut op_less, mut has_new_drain) = (false, false);
        for (sidecar_version, mut late) in self.round.overdue(now, &limits) {
            has_new_drain |= late.extract_if(.., |id| self.begin_long_drain(now, *id, out)).count() > 0;
            op_less |= !sidecar_version.is_sidecar();
            let limit = limits.of(phase, sidecar_version);
            // For sidecars that do not notice a silent connection, no hold would be long enough.
            let notices = |id: &StreamId| self.streams.get(id).is_some_and(Stream::notices_silence);
            let held: Vec<_> = late.iter().copied().filter(notices).collect();
            self.hold(now, &held, limits.after(Cut::Silent));
            self.end(now, late, EndReason::DisseminationTimeout { sidecar_version, limit, version }, out);
        }
        if has_new_drain {
            return self.abandon_round();
        }
        if self.round.started + limits.v116_unlock <= now {
            self.release_v116(now, out);
        }
        if op_less && !self.streams.values().any(|s| s.in_round && s.sidecar_version.is_sidecar()) {
            self.restart();
        }
    }

    /// Sends UNLOCK to the 1.16 sidecars of the round shortly before they would unlock themselves, 15 s after the LOCK.
    /// Ends their streams instead if they have not been sent the table yet.
    fn release_v116(&mut self, now: Moment, out: &mut Vec<Command>) {
        let streams: Vec<_> = self.round.v116.iter().copied().collect();
        if self.round.phase == Phase::Update {
            return self.unlock_early(now, streams, out);
        }
        self.end(now, streams, EndReason::UnlockOverdue { version: self.version }, out);
    }

    /// Unlocks 1.16 sidecars that have the table of the round, before all other streams have it. Those that would start
    /// actors of a host that is still draining lose their stream instead.
    pub(in crate::core) fn unlock_early(&mut self, now: Moment, streams: Vec<StreamId>, out: &mut Vec<Command>) {
        if streams.is_empty() {
            return;
        }
        let running = self.running_during_phase();
        let (ended, unlocked): (Vec<_>, Vec<_>) = streams.into_iter().partition(|id| running.keeps_locked(*id));
        self.round.has_unlocked_early |= !unlocked.is_empty();
        self.unlock_streams(unlocked, out);
        self.end(now, ended, EndReason::UnlockOverdue { version: self.version }, out);
    }

    /// Drops the round and forces a new one, because upstream's test clients expect a new LOCK right after a timeout.
    fn restart(&mut self) {
        for (_, stream) in self.streams.all_mut().filter(|(_, s)| s.in_round) {
            stream.locked = None;
        }
        self.end_round();
        self.pacing.force_at_once();
    }
}
