//! The leader: its state machine, its orders, its log, and its loss.

use std::collections::VecDeque;
use std::time::Duration;

use actor_placement::core::{
    Command, Dissemination, EndReason, Event, Message, Moment, Operation, Order, Phase, Record, SidecarVersion,
    StreamId, Table,
};
use rand::Rng;

use super::{Fault, Happening, World, ms, settings};

impl World {
    pub(super) fn step(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            self.step_once(event, &mut events);
        }
    }

    fn step_once(&mut self, event: Event, events: &mut VecDeque<Event>) {
        let now = self.clock();
        let Some(machine) = &mut self.machine else { return };
        let commands = machine.step(now, event);
        // In debug builds `step` has checked this.
        if !cfg!(debug_assertions)
            && let Err(violation) = machine.check()
        {
            self.violation = Some(violation.to_string());
        }
        let deadline = machine.next_deadline();
        for command in commands {
            if let Command::Send { streams, order } = &command {
                events.push_back(Event::Delivered { streams: streams.clone(), order: order.id() });
            }
            self.carry_out(command);
        }
        self.arm(deadline);
    }

    /// Keeps only the earliest tick.
    pub(super) fn arm(&mut self, deadline: Option<Moment>) {
        let Some(deadline) = deadline else { return };
        let at = deadline.since_origin().saturating_sub(self.ahead).div_f64(self.rate) + Duration::from_micros(1);
        let at = at.max(self.now);
        if self.tick_at.is_none_or(|pending| at < pending) {
            self.tick_at = Some(at);
            self.schedule(at, Happening::Tick);
        }
    }

    pub(super) fn tick(&mut self) {
        if self.tick_at.is_some_and(|at| at <= self.now) {
            self.tick_at = None;
            self.step(Event::Tick);
        }
    }

    fn carry_out(&mut self, command: Command) {
        match command {
            Command::Send { streams, order } => self.send(&streams, &order),
            Command::End { streams, reason } => streams.into_iter().for_each(|stream| self.end(stream, &reason)),
            Command::Propose(record) => {
                if let Record::Table { version, .. } = &record {
                    self.proposed.insert(*version, self.now);
                }
                let at = self.log_stalled_until.max(self.now) + self.delay();
                self.schedule(at, Happening::Committed(self.leadership, record));
            }
            Command::Finished(_) => self.rounds += 1,
        }
    }

    fn end(&mut self, stream: StreamId, reason: &EndReason) {
        self.timeouts += 1;
        self.note_punished(stream, reason);
        if let Some(who) = self.owners.get(&stream).copied() {
            self.note_departed(stream);
            let at = self.arrival(stream, false);
            self.schedule(at, Happening::EndSeen(who, stream));
        }
    }

    fn note_punished(&mut self, stream: StreamId, reason: &EndReason) {
        let Some(sidecar) = self.owners.get(&stream).map(|who| &self.sidecars[*who]) else { return };
        let answers = !sidecar.was_frozen && sidecar.alive && sidecar.stream == Some(stream);
        if matches!(reason, EndReason::DisseminationTimeout { .. }) && answers {
            self.punished = Some(format!("{} lost its stream: {reason:?}", sidecar.name));
        }
    }

    fn send(&mut self, streams: &[StreamId], order: &Order) {
        if let Order::Update(table) = order {
            self.check_table(streams, table);
        }
        for stream in streams {
            let Some(who) = self.owners.get(stream).copied() else { continue };
            let lost =
                self.fault == Fault::LostUnlock && matches!(order, Order::Unlock(_)) && self.rng.random_bool(0.1);
            let twice = self.fault == Fault::SecondLock
                && matches!(order, Order::Lock(_))
                && self.sidecars[who].version == SidecarVersion::V116;
            let skipped = self.fault == Fault::SkippedTypes && matches!(order, Order::Types(_));
            for _ in 0..if lost || skipped { 0 } else { 1 + usize::from(twice) } {
                let at = self.arrival(*stream, false);
                self.schedule(at, Happening::ToSidecar(who, *stream, order.clone()));
            }
            let forged = match (order, self.fault) {
                (Order::Lock(_), Fault::SkippedAckCheck) => Operation::Lock,
                (Order::Types(_), Fault::SkippedTypes) => Operation::Update,
                _ => continue,
            };
            let message = Message { operation: forged, version: Some(order.version()), entities: vec![] };
            self.schedule(self.now, Happening::ToServer(*stream, message));
        }
    }

    /// Checks what must hold when a table is sent.
    fn check_table(&mut self, streams: &[StreamId], table: &Table) {
        let in_round = self.machine.as_ref().is_some_and(|m| m.phase() == Phase::Update);
        for stream in streams.iter().filter(|_| in_round) {
            let Some(who) = self.owners.get(stream) else { continue };
            let acks = self.sidecars[*who].version != SidecarVersion::V116;
            if acks && self.lock_acks.get(stream) != Some(&table.version) {
                let name = &self.sidecars[*who].name;
                self.violation = Some(format!("table {} was sent before {name} acknowledged its lock", table.version));
            }
        }
        let fresh = table.version > self.ledger.version || in_round;
        // A table that is sent while Raft stalls was not proposed.
        let Some(fixed_at) = self.proposed.get(&table.version).copied() else { return };
        let ghost = table.hosts.keys().find(|name| self.departed.get(*name).is_some_and(|left| *left < fixed_at));
        if let Some(name) = ghost.filter(|_| fresh) {
            self.violation = Some(format!("table {} names {name}, whose end was seen", table.version));
        }
    }

    pub(super) fn committed(&mut self, record: &Record) {
        self.ledger.apply(record);
        match record {
            Record::Table { version, .. } => self.step(Event::Committed { version: *version }),
            Record::Forgotten { .. } if self.machine.as_ref().is_some_and(Dissemination::is_forgotten) => {
                self.machine = Some(Dissemination::new(settings(self.fault)));
            }
            Record::Forgotten { .. } | Record::Settled { .. } => {}
        }
    }

    /// New hosts wait until Raft commits again, and get a table without themselves before.
    pub(super) fn stall_log(&mut self, length: Duration) {
        self.log_stalled_until = self.log_stalled_until.max(self.now + length);
        self.sidecars.iter_mut().for_each(|sidecar| sidecar.as_introduced = false);
    }

    pub(super) fn lose_leader(&mut self) {
        if self.machine.take().is_none() {
            return;
        }
        self.leadership += 1;
        (self.stalled_until, self.log_stalled_until) = (self.now, self.now);
        self.departed.clear();
        let lost: Vec<_> = self.owners.iter().map(|(s, w)| (*w, *s)).collect();
        self.owners.clear();
        for (who, stream) in lost {
            // A reset is noticed at once, a dead machine by keepalive.
            let at = self.now + ms(self.rng.random_range(1..5000));
            self.schedule(at, Happening::EndSeen(who, stream));
        }
        // The last heartbeat was sent up to 250 ms before, and an election starts at least 1 s after the lease.
        let at = self.now + raft::VOTER_LEASE + ms(self.rng.random_range(750..3000));
        self.schedule(at, Happening::LeaderElected);
    }

    pub(super) fn elect(&mut self) {
        self.machine = Some(Dissemination::restore(settings(self.fault), &self.ledger, self.clock()));
        self.step(Event::Tick);
    }
}
