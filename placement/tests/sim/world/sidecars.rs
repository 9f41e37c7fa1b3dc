//! Sidecars, their streams and their faults. `who` is the index of a sidecar.

use std::sync::Arc;
use std::time::Duration;

use actor_placement::core::{Event, Message, Operation, Order, SidecarVersion, StreamId};
use rand::Rng;

use super::{Fault, Happening, TRAVEL, TYPES, World, ms};

/// Keepalive detects a broken connection within this time.
const KEEPALIVE: Duration = Duration::from_secs(5);

impl World {
    pub(super) fn delay(&mut self) -> Duration {
        Duration::from_micros(self.rng.random_range(100..20_000))
    }

    /// Arrival time of a message that is sent now. Messages of one stream and direction keep their order.
    pub(super) fn arrival(&mut self, stream: StreamId, upward: bool) -> Duration {
        let at = self.now + self.delay();
        let last = self.arrivals.entry((stream, upward)).or_default();
        *last = at.max(*last + Duration::from_micros(1));
        *last
    }

    pub(super) fn connect(&mut self, who: usize) {
        if !self.sidecars[who].alive || self.sidecars[who].stream.is_some() {
            return;
        }
        if self.machine.is_none() || self.now < self.sidecars[who].frozen_until {
            let again = self.now + ms(self.rng.random_range(250..750));
            return self.schedule(again, Happening::Connect(who));
        }
        self.next_stream += 1;
        let stream = StreamId { replica: self.leadership, seq: self.next_stream };
        self.owners.insert(stream, who);
        self.sidecars[who].stream = Some(stream);
        self.sidecars[who].as_introduced = self.log_stalled_until + TRAVEL < self.now;
        let (host, sidecar_version) = (self.sidecars[who].host(), self.sidecars[who].version);
        self.departed.remove(&host.name);
        self.step(Event::Opened { stream, host, sidecar_version });
    }

    pub(super) fn deliver(&mut self, who: usize, stream: StreamId, order: Order) {
        let sidecar = &mut self.sidecars[who];
        if sidecar.stream != Some(stream) || !sidecar.alive {
            return;
        }
        // Checks `busy_until` first: waiting orders must not be overtaken by those that arrive during a freeze.
        let later = [sidecar.busy_until, sidecar.frozen_until].into_iter().find(|until| self.now < *until);
        if let Some(later) = later {
            return self.schedule(later, Happening::ToSidecar(who, stream, order));
        }
        let Some(reply) = sidecar.obey(self.now, &order) else { return };
        let at = self.arrival(stream, true).max(self.now + reply.after);
        self.arrivals.insert((stream, true), at);
        if reply.operation == Operation::Lock {
            self.lock_acks.insert(stream, reply.version);
        }
        let message = Message { operation: reply.operation, version: Some(reply.version), entities: vec![] };
        self.schedule(at, Happening::ToServer(stream, message));
    }

    pub(super) fn end_seen(&mut self, who: usize, stream: StreamId) {
        let sidecar = &mut self.sidecars[who];
        if sidecar.stream != Some(stream) || !sidecar.alive {
            return;
        }
        if self.now < sidecar.frozen_until {
            let thawed = sidecar.frozen_until;
            return self.schedule(thawed, Happening::EndSeen(who, stream));
        }
        sidecar.lose_stream();
        let back = self.now + sidecar.drain + ms(self.rng.random_range(250..750));
        self.schedule(back, Happening::Connect(who));
    }

    pub(super) fn note_departed(&mut self, stream: StreamId) {
        let Some(who) = self.owners.get(&stream) else { return };
        let name = self.sidecars[*who].name.clone();
        let has_newer = self.owners.iter().any(|(other, owner)| owner == who && *other > stream);
        if !has_newer {
            self.departed.insert(name, self.now);
        }
    }

    pub(super) fn gone(&mut self, stream: StreamId) {
        if self.machine.is_none() || stream.replica != self.leadership {
            return;
        }
        self.note_departed(stream);
        if self.fault != Fault::UnnoticedEnd {
            self.step(Event::Closed { stream });
        }
    }

    pub(super) fn crash(&mut self, who: usize) {
        let stream = self.sidecars[who].stream;
        let sidecar = &mut self.sidecars[who];
        sidecar.die();
        if let Some(stream) = stream {
            self.hang_up(stream);
        }
    }

    /// The server notices the end of the stream: at once, or later if the client vanished.
    fn hang_up(&mut self, stream: StreamId) {
        let wait = if self.rng.random_bool(self.silent) { KEEPALIVE } else { Duration::ZERO };
        let at = self.arrival(stream, true) + wait;
        self.schedule(at, Happening::Gone(stream));
    }

    pub(super) fn restart(&mut self, who: usize) {
        let sidecar = &mut self.sidecars[who];
        if !sidecar.alive {
            sidecar.alive = true;
            sidecar.frozen_until = Duration::ZERO;
            self.schedule(self.now, Happening::Connect(who));
        }
    }

    /// The connection breaks, and both ends notice it.
    pub(super) fn reset(&mut self, who: usize) {
        let Some(stream) = self.sidecars[who].stream.filter(|_| self.now >= self.sidecars[who].frozen_until) else {
            return;
        };
        // The sidecar notices it first. Placement cannot prevent what runs until then.
        self.end_seen(who, stream);
        self.hang_up(stream);
    }

    pub(super) fn freeze(&mut self, who: usize, length: Duration) {
        // With a second freeze inside the first, later orders could overtake those that wait for the end of the first.
        if self.now >= self.sidecars[who].frozen_until {
            self.sidecars[who].frozen_until = self.now + length;
            self.sidecars[who].was_frozen = true;
        }
    }

    pub(super) fn retype(&mut self, who: usize) {
        let types: Vec<Arc<str>> = TYPES.iter().filter(|_| self.rng.random_bool(0.6)).map(|t| Arc::from(*t)).collect();
        let sidecar = &mut self.sidecars[who];
        sidecar.types.clone_from(&types);
        sidecar.as_introduced = false;
        if sidecar.alive && self.now >= sidecar.frozen_until {
            self.report(who);
        }
    }

    fn report(&mut self, who: usize) {
        let (stream, sidecar_version) = (self.sidecars[who].stream, self.sidecars[who].version);
        let Some(stream) = stream else { return };
        let operation = if sidecar_version == SidecarVersion::V116 { Operation::Unknown } else { Operation::Report };
        let message = Message { operation, version: None, entities: self.sidecars[who].types.clone() };
        let at = self.arrival(stream, true);
        self.schedule(at, Happening::ToServer(stream, message));
    }

    /// 1.16 reports every second. The others repeat their report once, in case it was lost in a freeze.
    pub(super) fn heartbeat(&mut self, who: usize) {
        if self.sidecars[who].alive && self.now >= self.sidecars[who].frozen_until {
            self.report(who);
        }
        self.schedule(self.now + ms(1000), Happening::Heartbeat(who));
    }
}
