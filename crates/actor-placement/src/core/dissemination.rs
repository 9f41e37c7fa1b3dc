//! State machine of one namespace: events and the time go in, commands come out.
//!
//! It sends each new table of actor hosts to the sidecars in a *round* of LOCK, UPDATE and UNLOCK. An event only
//! updates the state; [`Dissemination::step`] then advances the round as far as possible. A host that joins or changes
//! its actor types does not interrupt a round. The table is computed when the last LOCK acknowledgement arrives, and is
//! normally sent to the sidecars only after Raft has committed it. Later changes wait for the next round.
//!
//! A new stream is *queued* until it is *admitted* to rounds. A *held* host has lost its stream, usually because its
//! replica failed, and may still run actors by its last table. Meanwhile no host gains one of its actor types, so that
//! none takes over its actors. Version numbers such as 1.16 are those of the sidecar, daprd.

use std::sync::Arc;
use std::time::Duration;

use super::command::{Command, EndReason, LedgerRecord, OrderId, OrderKind};
use super::event::{Cut, Event};
use super::moment::Moment;
use super::round::Round;
use super::round::admission_throttle::AdmissionThrottle;
use super::round::draining_hosts::DrainingHosts;
use super::round::pacing::Pacing;
use super::round::phase::Phase;
use super::round::unlocks::Unlocks;
use super::settings::Settings;
use super::sidecar::absences::Absences;
use super::sidecar::host::{Entry, Host, SidecarVersion};
use super::sidecar::message::{Message, Operation};
use super::sidecar::protocol::Protocol;
use super::sidecar::stream::{BlockedTypes, Stage, Stream, StreamId};
use super::sidecar::streams::Streams;
use super::table::Table;
use super::table::changes::Changes;
use super::table::holds::{Hold, Holds};
use super::table::ledger::Ledger;
use super::table::versions::Tables;

/// Maximum of [`Stream::early_acks`], the acknowledgements that a test client may send in advance. A round needs only
/// three.
const MAX_EARLY_ACKS: u32 = 64;
/// With more streams than this, debug builds check the invariants only when the phase changes.
const ALWAYS_CHECKED: usize = 128;

#[derive(Clone, Debug)]
pub struct Dissemination {
    pub(super) settings: Settings,
    /// The protocol that the sidecars of this namespace use: hash ring or rendezvous hashing.
    pub(super) protocol: Protocol,
    pub(super) version: u64,
    pub(super) round: Round,
    pub(super) streams: Streams,
    pub(super) admission_throttle: AdmissionThrottle,
    pub(super) unlocks: Unlocks,
    pub(super) draining_hosts: DrainingHosts,
    /// The next round gets a version above this one, because a sidecar may already have seen this one.
    pub(super) version_floor: u64,
    /// Total size of the tables of all other namespaces, in bytes. It limits how large this namespace's table may get.
    pub(super) other_tables: usize,
    pub(super) holds: Holds,
    pub(super) absences: Absences,
    pub(super) tables: Tables,
    pub(super) changes: Changes,
    pub(super) pacing: Pacing,
    /// Since when the namespace has had no stream and no host.
    vacant_since: Option<Moment>,
    /// Whether the record that deletes this namespace from the replicated state has been proposed.
    is_forgotten: bool,
}

/// Numbers of streams and hosts in one namespace, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub admitted: usize,
    /// Admitted streams whose hosts have actor types.
    pub hosting: usize,
    /// Streams that wait to be admitted to rounds.
    pub queued: usize,
    pub held: usize,
    /// Hosts that would gain actor types, but must wait because hosts of these types are held.
    pub waiting: usize,
}

impl Dissemination {
    pub fn new(settings: Settings) -> Self {
        Self::restore(settings, &Ledger::default(), Moment::default())
    }

    /// Starts from the replicated state. Its hosts are held until they reconnect.
    pub fn restore(settings: Settings, ledger: &Ledger, now: Moment) -> Self {
        let hold = |(name, entry): (&Arc<str>, &Arc<Entry>)| {
            let until = now + settings.hold_of(entry.leased, settings.silent_hold(ledger.protocol, settings.hold));
            (name.clone(), Hold { entry: (**entry).clone(), until, lost: None })
        };
        let mut absences = Absences::default();
        for (name, entry) in ledger.hosts.iter().filter(|_| ledger.protocol == Protocol::Ring) {
            absences.begin(now, (entry.id.clone(), name.clone()), &entry.entities, entry.leased);
        }
        Self {
            settings,
            absences,
            protocol: ledger.protocol,
            version: ledger.version,
            round: Round::default(),
            streams: Streams::default(),
            admission_throttle: AdmissionThrottle::default(),
            unlocks: Unlocks::default(),
            draining_hosts: DrainingHosts::default(),
            version_floor: 0,
            other_tables: 0,
            holds: ledger.hosts.iter().map(hold).collect(),
            tables: Tables::restore(ledger),
            changes: Changes::default(),
            pacing: Pacing::new(settings.coalesce_window),
            vacant_since: None,
            is_forgotten: false,
        }
    }

    /// Makes the first round use a version above `version`, the last one that a previous state machine of this
    /// namespace used.
    #[must_use]
    pub fn after(self, version: u64) -> Self {
        Self { version_floor: version, ..self }
    }

    /// Delays the first round until `until`, so that the sidecars that connect until then share it. An urgent round,
    /// for example for a locked sidecar, starts earlier. Has no effect with `--disseminate-coalesce-window`.
    #[must_use]
    pub fn gathering_until(mut self, until: Option<Moment>) -> Self {
        self.pacing.gather(until);
        self
    }

    /// Size in bytes of a table with all connected hosts, estimated as for [`Bounds`].
    ///
    /// [`Bounds`]: super::Bounds
    pub fn table_bytes(&self) -> usize {
        self.streams.load().table_bytes()
    }

    /// Sets the total size of the tables of all other namespaces, in bytes, which limits the size of this one.
    pub fn make_room_for(&mut self, other_tables: usize) {
        self.other_tables = other_tables;
    }

    /// Applies `event`, advances the round, and returns the commands to carry out. `now` must not be earlier than in
    /// the previous call.
    pub fn step(&mut self, now: Moment, event: Event) -> Vec<Command> {
        let mut out = Vec::new();
        let before = self.round.phase;
        self.round.excuse_suspension(now, &self.settings.limits);
        match event {
            Event::Opened { stream, host, sidecar_version } => {
                self.open(now, stream, Stream::new(host.normalised(), sidecar_version, now), &mut out);
            }
            Event::Received { stream, message } => self.receive(now, stream, message, &mut out),
            Event::Delivered { streams, order } => self.delivered(now, &streams, order),
            Event::Unwritten { streams } => self.round.start_limits_of(&streams, now, &self.settings.limits),
            Event::Closed { stream } => self.close(now, stream),
            Event::Cut { stream, cut: cut @ Cut::Broken } => self.hold(now, &[stream], self.settings.limits.after(cut)),
            Event::Cut { stream, cut: cut @ Cut::Silent } => {
                self.hold(now, &[stream], self.settings.silent_hold(self.protocol, self.settings.limits.after(cut)));
            }
            Event::Lost { replica } => self.lose(now, replica),
            Event::Resumed { streams } => self.resume(now, streams, &mut out),
            Event::Committed { version } => self.committed(now, version, &mut out),
            Event::Suspended { gap } => self.prolong(now, gap),
            Event::Tick => self.expire(now, &mut out),
        }
        self.finish_switch();
        self.advance(now, &mut out);
        self.forget_if_vacant(now, &mut out);
        // Checking many streams takes longer than the step itself.
        if self.streams.len() <= ALWAYS_CHECKED || self.round.phase != before {
            debug_assert_eq!(self.check(), Ok(()));
        }
        out
    }

    /// When the next [`Event::Tick`] is needed.
    pub fn next_deadline(&self) -> Option<Moment> {
        let hold = self.holds.first_end();
        let next = match self.round.phase {
            Phase::Idle => self.idle_deadline(),
            _ => self.round.deadline(&self.settings.limits),
        };
        let vacant = self.vacant_since.filter(|_| !self.is_forgotten).map(|since| since + self.settings.forget);
        let unlocks = [self.owed_unlock_deadline(), self.deferred_unlock_deadline()];
        [hold, next, self.draining_hosts.first_deadline(), vacant].into_iter().chain(unlocks).flatten().min()
    }

    /// Version of the running round, or of the last one.
    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    pub fn phase(&self) -> Phase {
        self.round.phase
    }

    /// The table that was sent to sidecars last.
    pub fn table(&self) -> &Arc<Table> {
        self.tables.current()
    }

    /// When the table that Raft is still committing was proposed; `None` if there is none. It counts even if the round
    /// has stopped waiting for it.
    pub fn commit_since(&self) -> Option<Moment> {
        self.tables.proposing_since()
    }

    /// Whether the state machine may be dropped: the deletion of the namespace has been proposed to Raft, and the
    /// namespace is still empty.
    pub fn is_forgotten(&self) -> bool {
        self.is_forgotten
    }

    /// Whether there is no stream, no held host and no running round. The table may still list hosts.
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty() && self.holds.is_empty() && self.round.phase == Phase::Idle
    }

    pub fn counts(&self) -> Counts {
        let admitted = self.streams.values().filter(|s| s.stage == Stage::Admitted);
        let hosting = admitted.clone().filter(|s| !s.host.entities.is_empty()).count();
        let (queued, held) = (self.streams.queued().len(), self.holds.len());
        let waiting = self.changes.gaining().filter(|name| self.waits_for_hold(name)).count();
        Counts { admitted: admitted.count(), hosting, queued, held, waiting }
    }

    /// The app id of each host that has missed the timeout of a phase, and keeps its actors while it drains.
    pub fn draining(&self) -> impl Iterator<Item = &Arc<str>> {
        self.draining_hosts.app_ids()
    }

    /// The hosts that `/placement/state` lists: admitted hosts with actor types, and held hosts, whose sidecar version
    /// is `None`.
    pub fn hosts(&self) -> Vec<(Host, Option<SidecarVersion>)> {
        let live = self.streams.values().filter(|s| s.stage == Stage::Admitted && !s.host.entities.is_empty());
        let live = live.map(|s| (s.host.clone(), Some(s.sidecar_version)));
        let held = self.holds.iter().map(|(name, h)| {
            let Entry { id, port, api_level, leased, entities } = h.entry.clone();
            (Host { name: name.clone(), id, port, api_level, leased, entities }, None)
        });
        live.chain(held).collect()
    }

    /// Extends the deadlines after this process did not run for `gap`.
    fn prolong(&mut self, now: Moment, gap: Duration) {
        self.holds.prolong(gap);
        self.unlocks.prolong(gap);
        self.draining_hosts.prolong(gap);
        self.round.prolong(now, gap);
    }

    /// Whether there are neither streams nor hosts, and nothing is left to do.
    pub(super) fn is_vacant(&self) -> bool {
        self.is_empty() && self.tables.current().hosts.is_empty() && !self.tables.is_proposing()
    }

    fn forget_if_vacant(&mut self, now: Moment, out: &mut Vec<Command>) {
        if !self.is_vacant() {
            (self.vacant_since, self.is_forgotten) = (None, false);
            return;
        }
        let since = *self.vacant_since.get_or_insert(now);
        if !self.is_forgotten && since + self.settings.forget <= now {
            self.is_forgotten = true;
            out.push(Command::Propose(LedgerRecord::Forgotten { version: self.tables.version() }));
        }
    }

    fn receive(&mut self, now: Moment, id: StreamId, message: Message, out: &mut Vec<Command>) {
        let Some(stream) = self.streams.get(&id) else { return };
        let acknowledges = match message.operation {
            Operation::Lock => Phase::Lock,
            Operation::Update => Phase::Update,
            Operation::Unlock => Phase::Unlock,
            Operation::Other => return,
            Operation::Report => Phase::Idle,
            Operation::Unknown if stream.sidecar_version == SidecarVersion::V116 => Phase::Idle,
            Operation::Unknown => return self.receive_op_less(now, id, message, out),
        };
        if acknowledges != Phase::Idle {
            self.acknowledge(now, id, acknowledges, message.version);
        } else if message.version.is_none_or(|v| v >= self.version) {
            self.report(now, id, message.entities, out);
        }
    }

    /// Handles a message of one of upstream's test clients, which set no `operation`. During a round the message
    /// acknowledges the running phase, and outside a round it reports actor types. If the client is queued or the round
    /// waits for Raft, the message is saved as the acknowledgement of a later phase.
    fn receive_op_less(&mut self, now: Moment, id: StreamId, message: Message, out: &mut Vec<Command>) {
        let phase = self.round.phase;
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if stream.stage == Stage::Queued || (stream.in_round && phase == Phase::Commit) {
            stream.early_acks = (stream.early_acks + 1).min(MAX_EARLY_ACKS);
        } else if stream.in_round {
            self.acknowledge(now, id, phase, None);
        } else if phase == Phase::Idle {
            self.report(now, id, message.entities, out);
        }
    }

    /// Records that a stream acknowledged `phase`. Acknowledgements of other phases and rounds are ignored, with one
    /// exception: a host that has missed a timeout stops counting as draining as soon as it acknowledges the current
    /// table.
    fn acknowledge(&mut self, now: Moment, id: StreamId, phase: Phase, version: Option<u64>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if version.is_some() && version == stream.pushed_version {
            if phase == Phase::Unlock {
                stream.pushed_version = None;
            }
            return;
        }
        if phase == Phase::Update && stream.new_types_sent.take_if(|sent| version == Some(*sent)).is_some() {
            return;
        }
        let current = version.is_none_or(|v| v == self.version) && phase == self.round.phase;
        if current && phase == Phase::Update && stream.blocked_types == BlockedTypes::ClearSent {
            stream.blocked_types = BlockedTypes::Cleared;
            return;
        }
        if current
            && self.round.acknowledged(id, stream.sidecar_version, &stream.host.name, now)
            && phase == Phase::Lock
        {
            stream.lock_acked = self.version;
        }
        if phase == Phase::Update && version == Some(self.tables.version()) {
            self.drained(now, id);
        }
    }

    /// Starts the acknowledgement timeouts of streams whose order was put into their send queue. 1.16 sidecars
    /// acknowledge nothing, so the delivery of the LOCK counts as their acknowledgement.
    fn delivered(&mut self, now: Moment, streams: &[StreamId], order: OrderId) {
        if order.version != self.version || self.round.phase.order() != Some(order.kind) {
            return;
        }
        if order.kind == OrderKind::Lock {
            for id in streams.iter().filter(|id| self.round.v116.contains(id)).copied().collect::<Vec<_>>() {
                self.acknowledge(now, id, Phase::Lock, Some(order.version));
                self.round.v116_locked = now;
            }
        }
        self.round.start_limits_of(streams, now, &self.settings.limits);
    }

    pub(super) fn end(&mut self, now: Moment, streams: Vec<StreamId>, reason: EndReason, out: &mut Vec<Command>) {
        for stream in &streams {
            self.close(now, *stream);
        }
        if !streams.is_empty() {
            out.push(Command::End { streams, reason });
        }
    }
}
