//! The leader's handling of failovers: streams that survive a change of leaders, and hosts that lose their replica.
//! Such a host is *held*: it stays in the table for a while, because it may still run actors. The submodules have a
//! replica's record of its streams, and the leases that bound how long a partitioned replica or sidecar may act.
//!
//! Each replica announces to a new leader which orders (LOCK, UPDATE, UNLOCK) its streams got last. A *round* sends a
//! new table by these three orders. An unlocked stream with the current table continues undisturbed, unless a round is
//! running. Any other stream with a table is *stale*: its table may be outdated. It is queued until it gets the current
//! table or the next one, and no hosts or actor types are added before that. A locked daprd 1.16 gets no second LOCK,
//! only the UNLOCK that it still needs.
//!
//! If a replica is lost while a table is being sent, its hosts may have that table or the previous one. The round is
//! abandoned, and for their actor types the next table is limited to what both have in common. A new leader does not
//! know the previous table. So unless Raft has recorded that all hosts installed the current one, it waits until no
//! host is held, or until an announced stream proves that they did: it was unlocked with that table, and is not daprd
//! 1.16. That is no proof if the previous leader did not wait for a draining host.

pub mod renewals;
pub mod replica_lease;
pub mod replica_streams;

use std::sync::Arc;
use std::time::Duration;

use super::command::{Command, EndReason};
use super::dissemination::Dissemination;
use super::moment::Moment;
use super::round::phase::Phase;
use super::sidecar::host::SidecarVersion;
use super::sidecar::stream::{BlockedTypes, Installed, Stage, Stream, StreamId};
use super::table::holds::Hold;
use replica_streams::StreamState;

/// Time within which every running replica announces its streams to a new leader, unless it cannot reach that leader.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(1500);

impl Dissemination {
    /// Adopts the streams that a replica announces, after a change of leaders or after it reconnected to this leader.
    ///
    /// A sidecar may have opened several streams while some replicas were unreachable. News of an older stream neither
    /// releases a host that is held for a newer one, nor replaces the newer stream. A new leader does not know for
    /// which stream a host is held. So on a new leader, an ended stream releases its host only after
    /// [`ANNOUNCE_TIMEOUT`], in which other replicas can announce newer streams.
    pub(super) fn resume(&mut self, now: Moment, streams: Vec<StreamState>, out: &mut Vec<Command>) {
        for state in streams {
            let name = state.host.name.clone();
            let hold = self.holds.get(&name).filter(|hold| hold.is_answered_by(state.stream, state.opened));
            let (concerns_hold, is_stream_known) = (hold.is_some(), hold.is_some_and(|hold| hold.lost.is_some()));
            if !state.ended {
                self.take_over(now, state, concerns_hold, out);
            } else if is_stream_known {
                self.holds.remove(&name);
                self.recheck(now, &name);
            } else if concerns_hold {
                self.holds.shorten(&name, now + ANNOUNCE_TIMEOUT);
            }
        }
    }

    /// Adopts one announced stream that is still open. `concerns_hold` says whether this stream releases the hold of
    /// its host.
    fn take_over(&mut self, now: Moment, state: StreamState, concerns_hold: bool, out: &mut Vec<Command>) {
        let (id, sidecar_version) = (state.stream, state.sidecar_version);
        if self.streams.contains_key(&id) {
            return;
        }
        let mut stream = Stream::new(state.host.normalised(), sidecar_version, state.opened);
        let known = self.streams.of_sidecar(&stream.host, sidecar_version);
        if known.iter().any(|other| self.streams[other].opened >= state.opened) {
            // The sidecar has reconnected elsewhere; the replica of this stream has not noticed yet.
            return out.push(Command::End { streams: vec![id], reason: EndReason::Superseded });
        }
        if !self.enter(now, id, &stream, out) {
            return;
        }
        if state.table.is_some() {
            // The sidecar got an UNLOCK on this stream, which released any actor types that an earlier stream had left
            // blocked.
            stream.blocked_types = BlockedTypes::None;
            let has_current = state.table == Some(self.tables.version()) || self.tables.is_settled();
            stream.installed =
                if has_current { Installed::Table(self.tables.current().clone()) } else { Installed::Unknown };
        }
        let undisturbed = state.locked.is_none() && state.table == Some(self.tables.version());
        if undisturbed && self.round.phase == Phase::Idle {
            stream.stage = Stage::Admitted;
            stream.table = state.table;
        }
        // A host that has never been unlocked with a table runs no actors, so it is not stale and waits like a new one.
        let is_stale = stream.stage == Stage::Queued && state.table.is_some();
        if let Some(since) = state.locked.filter(|_| sidecar_version == SidecarVersion::V116) {
            self.unlocks.owe(id, since);
            // The previous leader may have deferred this UNLOCK, because another host was still running actor calls.
            self.unlocks.defer(id, since + self.settings.limits.v116_drain);
        }
        if state.locked.is_some() {
            // Do not wait for the coalescing window: a locked sidecar blocks its actors, and may close its stream
            // before the window ends.
            self.pacing.skip_window();
        }
        if state.lock > self.tables.version() {
            // A sidecar closes its stream if an order has a lower version than its last LOCK.
            self.version_floor = self.version_floor.max(state.lock);
            self.pacing.force();
        }
        if state.table == Some(self.tables.version()) && sidecar_version != SidecarVersion::V116 {
            self.tables.note_unlock();
        }
        if concerns_hold {
            self.holds.remove(&stream.host.name);
        }
        if state.table.is_none() && !self.holds.contains_key(&stream.host.name) {
            // The stream is new, and a sidecar opens one only after all its actor calls have ended.
            self.draining_hosts.end(&stream.host.name);
        }
        self.insert(now, id, stream);
        if is_stale {
            self.streams.mark_stale(id);
        }
    }

    /// Handles the loss of a replica: removes its streams, and holds their hosts.
    pub(super) fn lose(&mut self, now: Moment, replica: u64) {
        let of = |seq| StreamId { replica, seq };
        let lost: Vec<_> = self.streams.range(of(0)..=of(u64::MAX)).map(|(id, _)| *id).collect();
        self.hold(now, &lost, self.settings.silent_hold(self.protocol, self.settings.hold));
    }

    /// Removes streams whose sidecars may still run actors, and holds their hosts for `time` or until they reconnect. A
    /// host with a lease may be held longer. One that is not in the table, or that has another stream, is not held.
    pub(super) fn hold(&mut self, now: Moment, lost: &[StreamId], time: Duration) {
        let doubtful = lost.iter().any(|id| self.may_hold_either_table(*id));
        for id in lost.iter().copied() {
            let Some(stream) = self.forget(id) else { continue };
            let name = stream.host.name.clone();
            let has_newer_hold = self.holds.get(&name).is_some_and(|hold| !hold.is_answered_by(id, stream.opened));
            let entry = self.tables.host(&name).or_else(|| self.draining_hosts.entry(&name));
            let entry = entry.filter(|_| !has_newer_hold && self.streams.of_host(&name).is_empty());
            if let Some(entry) = entry.cloned() {
                let until = now + self.settings.hold_of(stream.host.leased, time);
                let lost = Some((id, stream.opened));
                self.holds.insert(name.clone(), Hold { entry, until, lost });
            }
            self.note_absence(now, &stream);
            self.recheck(now, &name);
        }
        match self.round.phase {
            // No other table can be proposed before this one is committed, so the round is abandoned only then.
            Phase::Commit => self.round.doubtful |= doubtful,
            _ if doubtful => self.abandon_round(),
            _ => {}
        }
    }

    /// Whether it is uncertain if the host of this lost stream uses the running round's table or the previous one.
    fn may_hold_either_table(&self, id: StreamId) -> bool {
        let Some(stream) = self.streams.get(&id).filter(|s| s.in_round) else { return false };
        match self.round.phase {
            Phase::Commit => true,
            Phase::Update => {
                self.round.expects(id, stream.sidecar_version)
                    || (stream.sidecar_version == SidecarVersion::V116 && stream.locked.is_some())
            }
            Phase::Idle | Phase::Lock | Phase::Unlock => false,
        }
    }

    /// Ends the running round without UNLOCK, and forces the next one to start as soon as possible.
    pub(super) fn abandon_round(&mut self) {
        let since = self.round.started;
        if self.round.has_unlocked_early {
            // Some 1.16 sidecars already use the new table. A table reduced to what the old and the new one have in
            // common would give actors of these sidecars to other hosts.
            self.tables.forget_predecessor();
        }
        for (id, stream) in self.streams.all_mut().filter(|(_, s)| s.in_round) {
            let owed = stream.locked.take().is_some() && stream.sidecar_version == SidecarVersion::V116;
            if owed {
                self.unlocks.owe(*id, since);
            }
        }
        self.end_round();
        self.pacing.force_at_once();
    }

    /// The earliest deadline for unlocking a 1.16 sidecar that is still locked from an earlier round. Soon after that
    /// deadline, the sidecar would unlock itself.
    pub(super) fn owed_unlock_deadline(&self) -> Option<Moment> {
        self.unlocks.first_owed().map(|since| since + self.settings.limits.v116_unlock)
    }

    /// Unlocks 1.16 sidecars whose deadline has passed, or ends their streams if there is no table for them yet.
    pub(super) fn expire_owed_unlocks(&mut self, now: Moment, out: &mut Vec<Command>) {
        let limit = self.settings.limits.v116_unlock;
        let late = self.unlocks.owed().filter(|(_, since)| *since + limit <= now).map(|(id, _)| id);
        let has_table = |id: &StreamId| self.round.phase == Phase::Update && self.streams[id].in_round;
        let (unlocked, ended): (Vec<_>, Vec<_>) = late.partition(has_table);
        self.unlock_early(now, unlocked, out);
        self.end(now, ended, EndReason::UnlockOverdue { version: self.version }, out);
    }

    /// Whether the next table may add hosts or actor types, apart from the types of held hosts. It may not while a
    /// stale host may use another table, or while a stream in the round must stay locked because a 1.16 sidecar may
    /// still run calls of its new actors.
    pub(super) fn next_table_may_grow(&self) -> bool {
        let takes_part = |id| self.streams.get(&id).is_some_and(|stream| stream.in_round);
        self.streams.stale().is_empty() && !self.unlocks.deferred().any(takes_part)
    }

    /// Whether the host has a stale stream, and so is outside the round and may use an older table. It then keeps its
    /// entry whatever it reports, because otherwise other hosts would gain its actors.
    pub(super) fn has_stale_stream(&self, name: &Arc<str>) -> bool {
        self.streams.of_host(name).iter().any(|id| self.streams.stale().contains(id))
    }

    /// Whether a held or stale host may use a table that this leader does not know. Any new table could then give an
    /// actor two owners.
    pub(super) fn no_table_is_safe(&self) -> bool {
        self.tables.has_unknown_predecessor() && !(self.holds.is_empty() && self.streams.stale().is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Event, Host, Ledger, LedgerRecord, Message, Operation, Protocol, Settings};
    use super::*;

    fn host(seq: u64, types: &[&str]) -> Host {
        let name: Arc<str> = format!("h{seq}").into();
        Host {
            id: name.clone(),
            name,
            port: 0,
            api_level: 20,
            leased: false,
            entities: types.iter().map(|t| Arc::from(*t)).collect(),
        }
    }

    /// A stream that got another LOCK after table 1, from the previous leader.
    fn locked(seq: u64) -> StreamState {
        let id = StreamId { replica: seq, seq };
        let mut state = StreamState::new(id, host(seq, &["a"]), SidecarVersion::V118, Moment::default());
        (state.lock, state.locked, state.table) = (2, Some(Moment::default()), Some(1));
        state
    }

    #[test]
    fn a_replica_lost_under_lock_while_the_table_is_unsettled_stops_the_round() {
        let mut ledger = Ledger::default();
        let changes = [1, 2].map(|seq| (host(seq, &[]).name, host(seq, &["a"]).entry()));
        ledger.apply(&LedgerRecord::Table {
            version: 2,
            changes: changes.into(),
            protocol: Protocol::Ring,
            has_long_drain: false,
        });
        let mut machine = Dissemination::restore(Settings::default(), &ledger, Moment::default());
        machine.step(Moment::default(), Event::Resumed { streams: vec![locked(1)] });
        machine.step(Moment::default(), Event::Resumed { streams: vec![locked(2)] });
        assert_eq!(machine.phase(), Phase::Lock, "all hosts have reconnected");
        machine.step(Moment::default(), Event::Lost { replica: 2 });
        let message = Message { operation: Operation::Lock, version: Some(machine.version()), entities: Vec::new() };
        let commands = machine.step(Moment::default(), Event::Received { stream: locked(1).stream, message });
        assert_eq!((commands, machine.phase()), (Vec::new(), Phase::Idle), "host 2 may act by the previous table");
        let over = Moment::default() + Settings::default().hold;
        machine.step(over, Event::Tick);
        assert_eq!(machine.phase(), Phase::Lock, "host 2 is no longer held");
    }

    #[test]
    fn a_locked_sidecar_does_not_wait_until_others_have_connected() {
        let window = Some(Moment::default() + Duration::from_secs(1));
        let machine = Dissemination::new(Settings::default()).gathering_until(window);
        let phase_after = |stream| {
            let mut machine = machine.clone();
            machine.step(Moment::default(), Event::Resumed { streams: vec![stream] });
            machine.phase()
        };
        assert_eq!(phase_after(StreamState { locked: None, ..locked(1) }), Phase::Idle);
        assert_eq!(phase_after(locked(1)), Phase::Lock);
    }

    #[test]
    fn a_host_outside_the_round_keeps_its_place_whatever_it_reports() {
        let mut ledger = Ledger::default();
        let changes = [1, 2].map(|seq| (host(seq, &[]).name, host(seq, &["a"]).entry()));
        ledger.apply(&LedgerRecord::Table {
            version: 1,
            changes: changes.into(),
            protocol: Protocol::Ring,
            has_long_drain: false,
        });
        ledger.apply(&LedgerRecord::Settled { version: 1 });
        let mut machine = Dissemination::restore(Settings::default(), &ledger, Moment::default());
        machine.step(Moment::default(), Event::Resumed { streams: vec![locked(1)] });
        assert_eq!(machine.phase(), Phase::Lock, "the round of the first stream runs");
        machine.step(Moment::default(), Event::Resumed { streams: vec![locked(2)] });
        let report = Message { operation: Operation::Report, version: None, entities: vec!["a".into(), "b".into()] };
        machine.step(Moment::default(), Event::Received { stream: locked(2).stream, message: report });
        let message = Message { operation: Operation::Lock, version: Some(machine.version()), entities: Vec::new() };
        let commands = machine.step(Moment::default(), Event::Received { stream: locked(1).stream, message });
        assert!(commands.iter().any(|c| matches!(c, Command::Propose(LedgerRecord::Table { .. }))), "{commands:?}");
        assert_eq!(machine.table().hosts.keys().map(|name| &**name).collect::<Vec<_>>(), ["h1", "h2"]);
    }
}
