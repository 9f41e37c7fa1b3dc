//! Streams deliver in order, each message after its own delay.

use std::time::Duration;

use actor_placement::core::{Operation, Order, Protocol, SidecarVersion, StreamId};
use grpc_server::LastRead;
use proto::placement::v1::Host as WireHost;
use tokio::sync::mpsc;

use super::{Cluster, Happening, Line, Seen};
use crate::Fault;
use crate::chance::{between, roll};
use crate::ms;
use crate::stream::{Client, Heard, acknowledgement, carry, report};

/// Longest time that a message takes between replica and sidecar.
pub const LONGEST_DELAY: Duration = Duration::from_millis(20);

impl Cluster {
    /// Arrival time of a message that is sent now. Messages of one stream and direction keep their order.
    pub(super) fn arrival(&mut self, stream: StreamId, down: bool, after: Duration) -> Option<Duration> {
        let (seed, now) = (self.seed, self.now());
        let line = self.lines.get_mut(&stream)?;
        line.messages += 1;
        let delay = between(roll(seed, &[5, stream.seq, line.messages]), ms(1), LONGEST_DELAY);
        let last = &mut line.arrivals[usize::from(down)];
        *last = (now + after + delay).max(*last + Duration::from_micros(1));
        Some(*last)
    }

    pub(super) fn connect(&mut self, who: usize) {
        let (now, seed) = (self.now(), self.seed);
        let replicas = self.fleet.size as u64;
        let has_earlier = self.lines.values().any(|line| line.who == who);
        let may_hold_hosts = self.may_hold_hosts();
        let pod = &mut self.pods[who];
        if !pod.sidecar.alive || pod.sidecar.stream.is_some() || now < pod.sidecar.calls.until {
            return;
        }
        pod.streams += 1;
        let seq = (who as u64) << 32 | pod.streams;
        let index = usize::try_from((who as u64 + pod.streams) % replicas).expect("small");
        let Some(process) = self.replicas[index].as_ref().filter(|_| now >= pod.sidecar.frozen_until) else {
            let again = now + between(roll(seed, &[6, seq]), ms(250), ms(750));
            return self.schedule(again, Happening::Connect(who));
        };
        if pod.knows_both {
            // The list of replicas tells it where to go. It is as outdated as the ledger of this replica.
            let has_ring = process.ledgers().get(pod.namespace).is_some_and(|l| l.protocol != Protocol::Rendezvous);
            pod.sidecar.speak(if has_ring { SidecarVersion::V118 } else { SidecarVersion::V119 });
        }
        let stream = StreamId { replica: index as u64, seq };
        let (up, messages) = mpsc::unbounded_channel();
        drop(up.send(report(&pod.sidecar, pod.namespace)));
        pod.sidecar.stream = Some(stream);
        pod.outlived_lease = None;
        (pod.left, pod.is_leased) = (None, false);
        pod.has_two_streams = has_earlier;
        // While hosts are held, the first table of a new host may lack it (docs/adr/0002-streams-on-followers.md).
        pod.sidecar.as_introduced = !may_hold_hosts;
        let peer = (pod.sidecar.version == SidecarVersion::V118).then(crate::peer::of_v118);
        let last_read = LastRead::default();
        let client = Client { stream, peer, protocol: pod.sidecar.version.protocol(), last_read: last_read.clone() };
        let pump = self.pumps.spawn(carry(process.service.clone(), client, messages, self.reports.0.clone()));
        let line = Line {
            who,
            replica: index,
            up: Some(up),
            pump,
            last_read,
            arrivals: [now; 2],
            messages: 0,
            opened: now,
            has_orders: false,
            ended: false,
        };
        self.lines.insert(stream, line);
    }

    pub(super) fn ordered(&mut self, stream: StreamId, order: &Heard) -> Seen {
        let Some(line) = self.lines.get_mut(&stream) else { return Seen::Nothing };
        line.has_orders = true;
        let who = line.who;
        let (copies, seen) = match order {
            Heard::Order(Order::Update(table)) => (1, Seen::Given { who, table: table.clone() }),
            Heard::Order(order) => (self.tamper(who, stream, order), Seen::Nothing),
            Heard::Merged(_) => (1, Seen::Nothing),
        };
        for _ in 0..copies {
            if let Some(at) = self.arrival(stream, true, Duration::ZERO) {
                self.schedule(at, Happening::ToSidecar(who, stream, order.clone()));
            }
        }
        seen
    }

    /// Injects the faults of streams. Returns how often the sidecar gets this order.
    fn tamper(&mut self, who: usize, stream: StreamId, order: &Order) -> usize {
        let pod = &self.pods[who];
        let (forged, copies) = match (self.fault, order, pod.sidecar.version) {
            (Fault::SecondLock, Order::Lock(_), SidecarVersion::V116) => return 2,
            (Fault::LostRenewals, Order::Lock(version), _) if pod.is_leased && *version == pod.sidecar.lock_version => {
                (Operation::Lock, 0)
            }
            (Fault::LostUnlock, Order::Unlock(version), _)
                if self.roll(&[17, stream.seq, *version]) < u64::MAX / 10 =>
            {
                (Operation::Unlock, 0)
            }
            (Fault::SkippedAckCheck, Order::Lock(_), _) => (Operation::Lock, 1),
            (Fault::SkippedTypes, Order::Types(_), _) => (Operation::Update, 0),
            _ => return 1,
        };
        if pod.sidecar.version != SidecarVersion::V116 {
            self.hear(stream, acknowledgement(&pod.sidecar, pod.namespace, (forged, order.version())));
        }
        copies
    }

    pub(super) fn ended(&mut self, stream: StreamId, why: &str) -> Seen {
        let Some(at) = self.arrival(stream, true, Duration::ZERO) else { return Seen::Nothing };
        let Some(line) = self.lines.get_mut(&stream) else { return Seen::Nothing };
        line.ended = true;
        let who = line.who;
        self.schedule(at, Happening::EndSeen(who, stream, why.contains(" leader")));
        let is_current = self.pods[who].sidecar.stream == Some(stream);
        let is_late = why.starts_with("dissemination timeout");
        if is_current && !is_late {
            let now = self.now();
            self.pods[who].sidecar.calls.note_trouble(now);
        }
        if is_late && self.leases && self.pods[who].sidecar.version == SidecarVersion::V118 {
            self.note_late_lease();
        }
        if is_current && is_late { Seen::TimedOut(who) } else { Seen::Nothing }
    }

    pub(super) fn hear(&mut self, stream: StreamId, message: WireHost) {
        if let Some(up) = self.lines.get(&stream).and_then(|line| line.up.as_ref()) {
            // The replica may have ended the stream.
            drop(up.send(message));
        }
    }

    /// The replica notices that the sidecar closed the stream, or that it is silent.
    pub(super) fn gone(&mut self, stream: StreamId) {
        let Some(line) = self.lines.remove(&stream).filter(|_| !self.vanishes(stream)) else { return };
        line.last_read.renew();
        if line.has_orders && !line.ended && self.lines.values().all(|other| other.who != line.who) {
            self.pods[line.who].left = Some(self.now());
        }
        if self.fault == Fault::UnnoticedEnd {
            self.lines.insert(stream, line);
        }
    }
}
